package witness

import (
	"context"
	"log/slog"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

type agreeingLog struct{}

func (agreeingLog) Claim(context.Context, bool) error { return nil }
func (agreeingLog) Resign(context.Context) error      { return nil }

// The heal daemon asks for the right too, and stays connected.
func TestOnlyClientsHoldUpARecall(t *testing.T) {
	for role, holds := range map[fop.Role]bool{fop.Healer: false, fop.Translator: true} {
		w := Over(nil, agreeingLog{}, slog.New(slog.DiscardHandler))
		w.SetPaired(true)
		q := &fop.WitnessReq{Req: fop.Req{Caller: &fop.Caller{Role: role, Client: 1}}, Do: fop.ClaimAlone}
		if a, err := (control{w: w}).Witness(t.Context(), q); err != nil || !a.Yes {
			t.Fatalf("the claim of role %v: %v, %v", role, a, err)
		}
		if w.Recall() == holds {
			t.Errorf("role %v holds up the recall: %v, want %v", role, !holds, holds)
		}
	}
}
