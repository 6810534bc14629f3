package file

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file writes the notes about abbreviations of time zones that parseUTCOffset ignores, or may read wrongly.

var (
	// ignoredZones lists the abbreviations that are taken for a zone wherever they follow a time. Any other word there, such as GET,
	// is more likely the beginning of the message.
	ignoredZones = strings.Fields(`ACDT ACST ADT AEDT AEST AKDT AKST ART AST AWST BRST BRT BST CAT CDT ChST CLST CLT COT CST EAT GST HDT HKT HST
		ICT IDT IRST IST MEST MET MYT NDT NPT NST NZDT NZST PET PHT PKT SAST SGT SST TRT VET WAT WIB WIT WITA`)
	// wordAfterTime matches a word that may be a zone. The second group is the process id that PostgreSQL writes after its zone.
	wordAfterTime = regexp.MustCompile(`^ ?([A-Z][A-Za-z]{2,4})\b( \[\d+\] )?`)
)

const offsetRemedy = "replace the abbreviation with its offset, written as +HHMM or -HHMM, and load the file into a new topic"

// zoneNameAt returns the abbreviation of an ignored zone with which the text after a time begins, or nil.
func zoneNameAt(text []byte) []byte {
	m := wordAfterTime.FindSubmatch(text)
	if m == nil {
		return nil
	}
	word := string(m[1])
	inPostgreSQL := m[2] != nil && strings.HasSuffix(word, "T") && !isLevelName(word)
	if inPostgreSQL || slices.Contains(ignoredZones, word) {
		return m[1]
	}
	return nil
}

// zoneNote says how the times with the given zone are read. It returns "" if there is no doubt.
func zoneNote(zone []byte) string {
	switch {
	case string(zone) == "PST":
		return "the time zone PST is read as -0800, as in North America; if it is that of the Philippines, " + offsetRemedy
	case len(zone) == 0 || isKnownZone(zone):
		return ""
	}
	return fmt.Sprintf("the time zone %s is ambiguous or unknown, so its times are read like times without a zone, by default as UTC; "+
		"if no time has a known zone, set the job's time.zone (learn --zone), or else %s", quoteTruncated(zone), offsetRemedy)
}

// zoneNoteForColumn returns the note about the zone in a value of a column, which holds times if isTime is set, or "".
func zoneNoteForColumn(column, value string, isTime bool) string {
	at := strings.LastIndexByte(value, ' ')
	if _, ok := parseDateTime([]byte(value[:max(at, 0)]), ""); !ok {
		return ""
	}
	zone := []byte(value[at+1:])
	switch {
	case isTime && isKnownZone(zone):
		return zoneNote(zone)
	case !isTime && slices.Contains(ignoredZones, string(zone)):
		return fmt.Sprintf("column %q is read as text, because the time zone %s is ambiguous or unknown; %s", column, zone, offsetRemedy)
	}
	return ""
}

// addWarning adds a note to d.Warnings unless it is empty or already there, and passes a new one to d.warn.
func (d *DetectedLayout) addWarning(note string) {
	const maxWarnings = 20 // a damaged log may have any word in the place of the zone
	if note == "" || len(d.Warnings) >= maxWarnings || slices.Contains(d.Warnings, note) {
		return
	}
	d.Warnings = append(d.Warnings, note)
	if d.warn != nil {
		d.warn(note)
	}
}
