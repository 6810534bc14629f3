package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemill/tidemill/docs/guide"
	"github.com/tidemill/tidemill/internal/cli/display"
)

// Titles of the groups of flags. A flag without a group is listed first, under "Flags".
const (
	inputGroup   = "Input file flags"
	servingGroup = "Serving flags"
	addressGroup = "Address flags"
	clusterGroup = "Cluster flags"
	storageGroup = "Storage flags"
	serverGroup  = "Server flags"
	natsGroup    = "NATS flags"
	kafkaGroup   = "Kafka flags"
	tlsGroup     = "TLS flags"
	globalGroup  = "Global Flags"
)

// flagGroups lists the groups in the order in which the help shows them.
var flagGroups = []string{"Flags", inputGroup, servingGroup, addressGroup, clusterGroup, storageGroup, serverGroup, natsGroup, kafkaGroup, tlsGroup, globalGroup}

// Keys of annotations.
const (
	groupKey     = "group"     // flag annotation that holds the title of the flag's group
	referenceKey = "reference" // command annotation with text that "help COMMAND" appends, but --help omits
)

// setFlagHelpGroup puts flags of cmd into a group of the help.
func setFlagHelpGroup(cmd *cobra.Command, title string, names ...string) {
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, groupKey, []string{title}); err != nil {
			panic(err) // programming error: the command has no flag of this name
		}
	}
}

// printHelp prints the help of any command. Within a group, flags appear in the order of their declaration.
func printHelp(cmd *cobra.Command, _ []string) {
	w := cmd.OutOrStdout()
	if !cmd.Runnable() && !cmd.HasSubCommands() {
		printWrappedHelpText(w, cmd.Annotations[referenceKey])
		return
	}
	fmt.Fprintf(w, "%s\n\nUsage:\n", strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)))
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "  %s COMMAND [flags]\n", cmd.CommandPath())
	} else {
		fmt.Fprintf(w, "  %s\n", cmd.UseLine())
	}
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example)
	}
	printCommands(w, cmd)
	printFlags(w, cmd)
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "\nUse \"%s COMMAND --help\" for more information about a command.\n", cmd.CommandPath())
	}
	if !cmd.HasParent() {
		fmt.Fprintln(w, `"tidemill help job" describes job files, and "tidemill help sql" the SQL.`)
	}
	if text := cmd.Annotations[referenceKey]; text != "" && !cmd.Flags().Changed("help") {
		fmt.Fprintln(w)
		printWrappedHelpText(w, text)
	}
}

// printCommands lists the subcommands of cmd by group.
func printCommands(w io.Writer, cmd *cobra.Command) {
	rest := &cobra.Group{Title: "Commands:"}
	if len(cmd.Groups()) > 0 {
		rest.Title = "Other commands:"
	}
	for _, g := range append(slices.Clone(cmd.Groups()), rest) {
		var rows [][]string
		for _, c := range cmd.Commands() {
			if c.GroupID == g.ID && !c.Hidden {
				rows = append(rows, []string{fmt.Sprintf("  %-*s", c.NamePadding(), c.Name()), c.Short})
			}
		}
		if rows != nil {
			fmt.Fprintf(w, "\n%s\n", g.Title)
			display.PrintTable(w, nil, rows)
		}
	}
}

// printFlags lists the flags of cmd by group.
func printFlags(w io.Writer, cmd *cobra.Command) {
	sets, inherited := map[string]*pflag.FlagSet{}, cmd.InheritedFlags()
	cmd.Flags().SortFlags = false
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		title := flagGroups[0]
		if g := f.Annotations[groupKey]; g != nil {
			title = g[0]
		} else if inherited.Lookup(f.Name) != nil {
			title = globalGroup
		}
		if sets[title] == nil {
			sets[title] = &pflag.FlagSet{} // unlike NewFlagSet's result, a zero FlagSet does not sort its flags
		}
		sets[title].AddFlag(f)
	})
	for _, title := range flagGroups {
		if set := sets[title]; set != nil && set.HasAvailableFlags() {
			fmt.Fprintf(w, "\n%s:\n%s", title, set.FlagUsagesWrapped(display.Width))
		}
	}
}

// printWrappedHelpText prints text that has paragraphs and aligned tables. It wraps each paragraph, and the last column of each table.
func printWrappedHelpText(w io.Writer, text string) {
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, " \n")
		lead, last := "", line
		if i := strings.LastIndex(line, "  "); i >= 0 {
			lead, last = line[:i+2], line[i+2:]
		}
		if len(lead) > display.Width*3/4 { // too little room remains, so continue on the next line
			display.PrintParagraph(w, "", strings.TrimRight(lead, " "))
			lead = "      "
		}
		display.PrintParagraph(w, lead, last)
	}
}

// newSQLHelpTopic returns the subject of "help sql". It is no command.
func newSQLHelpTopic() *cobra.Command {
	return &cobra.Command{Use: "sql", Short: "The SQL of jobs and pipes", Hidden: true, Annotations: map[string]string{referenceKey: guide.SQL()}}
}
