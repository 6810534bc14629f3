package file

import (
	"bytes"
	"fmt"
	"strings"
)

// units lists the units that may follow a number. A one-letter unit needs a space before it, because 12A may be a seat
// number.
const units = ` kg g mg µg t lb lbs oz km m cm mm µm mi ft in yd s sec ms µs min h hr hrs hour hours day days d l L ml mL cl gal` +
	` W kW MW GW Wh kWh MWh V mV kV A mA Hz kHz MHz GHz B kB KB MB GB TB kbps Mbps °C °F ° K Pa hPa kPa bar mbar psi mmHg bpm rpm` +
	` km/h kmh mph m/s kn m² km² m³ ha px pt dB ppm ppb mg/L mg/l mg/dL µg/m³ g/L J kJ kcal cal N Nm lx lm pcs pcs. Stk Stk. st `

func isMeasurementUnit(b []byte) bool {
	return len(b) > 0 && bytes.IndexByte(b, ' ') < 0 && strings.Contains(units, " "+string(b)+" ")
}

// cutUnit splits b into a number and the unit that follows it. unit is "" if there is none.
func cutUnit(b []byte) (rest []byte, unit string) {
	b = trimSpaces(b)
	end := bytes.LastIndexAny(b, "0123456789 \u00a0")
	if end < 0 || end == len(b)-1 {
		return b, ""
	}
	apart := b[end] < '0' || b[end] > '9'
	from := end + 1
	if b[end] == 0xC2 { // the first byte of a non-breaking space in UTF-8
		from++
	}
	if u := b[from:]; isMeasurementUnit(u) && (apart || len(u) > 1) {
		return trimSpaces(b[:from]), string(u)
	}
	return b, ""
}

// numberWithUnitParser returns a parser for numbers that are followed by the given unit or by no unit.
func numberWithUnitParser(unit string, number parseFunc) parseFunc {
	return func(b []byte, c *cell) string {
		rest, u := cutUnit(b)
		if u != "" && u != unit {
			return fmt.Sprintf("a number of %s expected, found %s", unit, quoteTruncated(b))
		}
		return number(rest, c)
	}
}
