package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemill/tidemill/internal/text/timetext"
)

// durationValue is the value of a duration flag that also accepts days and weeks.
type durationValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v durationValue) Set(text string) error {
	d, err := timetext.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// acceptDaysAndWeeks makes the duration flags of a command and of its subcommands read durations as job files do.
func acceptDaysAndWeeks(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationValue{f.Value}
		if f.DefValue == "0s" { // keep a zero default out of the help text: pflag hides "0" for a custom flag type, but not "0s"
			f.DefValue = "0"
		}
	})
	for _, sub := range cmd.Commands() {
		acceptDaysAndWeeks(sub)
	}
}
