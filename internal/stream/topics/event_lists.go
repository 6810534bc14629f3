package topics

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// batchMember is the member in which analytics libraries send their events.
const batchMember = "batch"

// isEnvelopeMember reports whether analytics libraries send such a member beside their events.
func isEnvelopeMember(name string) bool {
	return slices.Contains([]string{batchMember, "sentAt", "sent_at", "writeKey", "api_key", "context", "integrations", "messageId", "sequence", "historical_migration"}, name)
}

// unwrapEventList reduces a JSON body that wraps a list of events to that list. It overwrites the rest with spaces, so that
// errors name the lines and columns of the request. The notice names the members that are left out; it is "" if there
// are none.
//
// member names the list. If it is "", a list of objects counts if it is the only member, or is the batchMember of an envelope.
// Any other object is a row, so that an event with a field of that name keeps its other fields.
func unwrapEventList(body []byte, member string) (notice string, err error) {
	text := bytes.TrimPrefix(body, []byte("\ufeff"))
	if member == "" && bytes.IndexByte(text, '[') < 0 {
		return "", nil
	}
	var names []string
	var values [][]byte
	isObject := file.ForEachJSONMember(text, func(name, value []byte) {
		names = append(names, string(name))
		values = append(values, value)
	})
	var list []byte
	var others []string
	isEnvelope := !slices.ContainsFunc(names, func(name string) bool { return !isEnvelopeMember(name) })
	for i, name := range names {
		items, isList := bytes.CutPrefix(values[i], []byte("["))
		hasObjects := isList && bytes.HasPrefix(bytes.TrimSpace(items), []byte("{"))
		isOnly, isBatch := len(names) == 1, isEnvelope && name == batchMember
		holdsEvents := hasObjects && (isOnly || isBatch) || isOnly && isBatch && isEmptyJSONArray(values[i])
		if member != "" {
			holdsEvents = isList && name == member
		}
		if holdsEvents && list == nil {
			list = values[i]
		} else {
			others = append(others, strconv.Quote(name))
		}
	}
	switch {
	case isObject && list != nil:
	case member != "":
		return "", tidemill.Invalid("the body is not one JSON object with a list in its member %.80q", "name the member that holds the events in the parameter rows, or leave the parameter out", member)
	default:
		return "", nil
	}
	from := cap(body) - cap(list) // list is a slice of body
	blank(body[:from])
	blank(body[from+len(list):])
	if len(others) == 0 {
		return "", nil
	}
	return fmt.Sprintf("the rows are the events in the list, and these members beside it are left out: %.200s", strings.Join(others, ", ")), nil
}

// blank replaces all bytes other than line breaks with spaces.
func blank(text []byte) {
	for i, c := range text {
		if c != '\n' {
			text[i] = ' '
		}
	}
}
