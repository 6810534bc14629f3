package main

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestDurationFlagsAcceptWeeks(t *testing.T) {
	root, sub := &cobra.Command{}, &cobra.Command{}
	root.AddCommand(sub)
	age := sub.Flags().Duration("age", 0, "")
	help := sub.Flags().FlagUsages()
	acceptDaysAndWeeks(root)
	if err := sub.ParseFlags([]string{"--age", "1w"}); err != nil || age.Hours() != 168 || sub.Flags().FlagUsages() != help {
		t.Errorf("%v, %v; the help is %q", age, err, sub.Flags().FlagUsages())
	}
}
