package wordpiece

import (
	"slices"
	"strings"
	"testing"
)

func uncased() Settings {
	return Settings{
		Pieces:  strings.Fields("[UNK] [CLS] [SEP] [MASK] un unb ##believ ##eliev ##able ##s cafe don t ' $ 5 東 京 i a b ab"),
		Special: strings.Fields("[UNK] [CLS] [SEP] [MASK]"), Unknown: "[UNK]", First: "[CLS]", Last: "[SEP]", Prefix: "##",
		LongestWord: 12, Lowercase: true, StripAccents: true, SplitChinese: true,
	}
}

func TestSplit(t *testing.T) {
	for text, want := range map[string]string{
		"":                    "",
		"Unbelievable":        "unb ##eliev ##able",
		"unbelievables":       "[UNK]",
		"unbx un":             "[UNK] un",
		"CAFÉ\u00a0cafés":     "cafe cafe ##s",
		"don't\t$5":           "don ' t $ 5",
		"東京 İ":                "東 京 i",
		"a\u00adb a\x00\xffb": "ab ab",
		"a[MASK]b [mask]":     "a [MASK] b [UNK] [UNK] [UNK]",
		"a b a b a b a b a":   "a b a b a b a b",
	} {
		if got := New(uncased()).Split(text, 10); !slices.Equal(got, strings.Fields("[CLS] "+want+" [SEP]")) {
			t.Errorf("%q has the pieces %q, want %s", text, got, want)
		}
	}
	cased := uncased()
	cased.Lowercase, cased.StripAccents, cased.SplitChinese = false, false, false
	if got := New(cased).Split("Un café 東京 un", 10); !slices.Equal(got, strings.Fields("[CLS] [UNK] [UNK] [UNK] un [SEP]")) {
		t.Errorf("a cased tokenizer gives %q", got)
	}
}

// A text gives only known pieces, and a lower length only leaves out later ones.
func FuzzSplit(f *testing.F) {
	f.Add("Unbelievable café[MASK]東京 don't", uint8(4))
	tokenizer := New(uncased())
	f.Fuzz(func(t *testing.T, text string, more uint8) {
		length := 2 + int(more)
		short, all := tokenizer.Split(text, length), tokenizer.Split(text, 1<<20)
		if len(short) != min(length, len(all)) || !slices.Equal(short[:len(short)-1], all[:len(short)-1]) {
			t.Errorf("the pieces are %q, and at most %d are %q", all, length, short)
		}
		if slices.ContainsFunc(all, func(piece string) bool { return !tokenizer.known[piece] }) {
			t.Errorf("one of %q is unknown", all)
		}
	})
}
