package main

import (
	"testing"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func TestMoments(t *testing.T) {
	now := time.Date(2027, 1, 31, 15, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"2h":                        "Jan 31 13:00:00 to Jan 31 13:00:00",
		"14:05":                     "Jan 31 14:05:00 to Jan 31 14:05:59",
		"2027-01-30":                "Jan 30 00:00:00 to Jan 30 23:59:59",
		"2027-01-30T10:00:01+01:00": "Jan 30 09:00:01 to Jan 30 09:00:01",
		"2027":                      "",
		"yesterday":                 "",
	} {
		first, last, err := parseMoment(text, now)
		got := first.UTC().Format(time.Stamp) + " to " + last.UTC().Format(time.Stamp)
		if (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
}

func TestTrashWords(t *testing.T) {
	now := time.Date(2027, 1, 31, 15, 0, 0, 0, time.UTC)
	build := func(args grammar.Args) (*mgmt.TrashReq, error) { return trashRequest(args, now) }
	q, err := requestOf("volume trash v restore /d since 2027-01-30 14:05 until 14:05 to /e", build)
	if err != nil || q.Since != now.Add(-25*time.Hour+5*time.Minute) || q.Until.Day() != 31 || q.To != "/e" {
		t.Errorf("%+v, %v", q, err)
	}
	for _, wrong := range []string{"v empty since", "v empty to /x", "v empty d", "v empty limit 1", "v restore"} {
		if q, err := requestOf("volume trash "+wrong, build); err == nil {
			t.Errorf("%s: %+v", wrong, q)
		}
	}
}
