package file

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The forms have no digit that formMatcher would hide, so a remembered match is that of the message itself.
func TestRememberedMatches(t *testing.T) {
	for _, f := range messageForms {
		if pattern := strings.ReplaceAll(f.pattern().String(), "ssh2", ""); regexp.MustCompile(`[0-9]`).MatchString(pattern) {
			t.Errorf("the form %s names a digit", pattern)
		}
	}
	var remembering formMatcher
	messages := rapid.StringMatching(`(Failed password for|Invalid user) [a0-9]{1,2} from [0-9.]{1,2} port [0-9] ssh[0-9](: from 1)?|a : b`)
	rapid.Check(t, func(t *rapid.T) {
		program, message := []byte(rapid.SampledFrom([]string{"sshd", "sudo"}).Draw(t, "program")), []byte(messages.Draw(t, "message"))
		if got, want := remembering.match(program, message), matchForms(program, message); got != want {
			t.Fatalf("%v, want %v", got, want)
		}
	})
}

func TestPlainStampsAgreeWithPackageTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		month := rapid.SampledFrom([]string{"Jan", "Feb", "Apr", "Dec", "anF", "Xyz", ""}).Draw(t, "month")
		day, clock := rapid.StringMatching(`[0-3]?[0-9]`).Draw(t, "day"), rapid.StringMatching(`[0-2][0-9]:[0-6][0-9]:[0-6][0-9x]`).Draw(t, "clock")
		want, err := time.Parse(time.Stamp, fmt.Sprintf("%s %s %s", month, day, clock))
		if got, ok := plainStamp([]byte(month), []byte(day), []byte(clock)); ok != (err == nil) || (ok && !got.Equal(want)) {
			t.Fatalf("%v, %v; want %v, %v", got, ok, want, err)
		}
	})
}

func TestPlainNumbersGiveTheEvidenceOfAllNumbers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := []byte(rapid.StringMatching(`-?[0-9]{1,5}(\.[0-9]{1,4})?`).Draw(t, "text"))
		var fast, slow columnTypeEvidence
		if fast.addIfPlainNumber(text) && (!slow.addIfNumber(text) || !reflect.DeepEqual(fast, slow)) {
			t.Fatalf("%+v, want %+v", fast, slow)
		}
	})
}
