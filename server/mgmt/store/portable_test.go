package store

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A field that nobody has thought about would be lost with the system disks, or a secret would lie on data disks.
func TestEveryFieldHasItsPlace(t *testing.T) {
	portable := strings.Fields("Level Lineage Nodes Volumes Jobs Options Devices NodeLabels HeketiCluster " +
		"HeketiNodes SnapshotSettings Addresses Buckets")
	neither := strings.Fields("History Removed Recent Invitations Reservations Discards Secrets Handover Maintenance " +
		"Events Problems LockHosts LockLists DroppedLockLists S3Revision")
	for f := range reflect.TypeFor[State]().Fields() {
		_, private := reflect.TypeFor[Private]().FieldByName(f.Name)
		if !private && !slices.Contains(portable, f.Name) && !slices.Contains(neither, f.Name) {
			t.Errorf("State.%s: add it to Portable and takeOver, or to Private and Restored, or list it here", f.Name)
		}
	}
}

func TestOnlyABackupHasSecrets(t *testing.T) {
	secret := []byte("secret")
	s := &State{Secrets: Secrets{Later: [][]byte{secret}}, Web: Web{Key: secret, Logins: []Login{{Name: "anna"}}},
		Webhooks: map[string]Webhook{"chat": {Name: "chat", URL: "https://c2VjcmV0"}},
		Volumes: map[string]*Volume{"v": {Name: "v", Sessions: []*Session{{Fingerprint: "f", Key: secret,
			Invitation: SiteInvitation{Hash: secret}}}}}}
	if text, _ := json.Marshal(s.Portable()); strings.Contains(string(text), "c2VjcmV0") {
		t.Errorf("a data disk gets %s", text)
	}
	restored, added := s.Portable().Restored(s.Private())
	if !reflect.DeepEqual(restored.Private(), s.Private()) || len(added) != 3 {
		t.Errorf("a restore adds %q, and gives %+v", added, restored.Private())
	}
	if _, again := restored.Restored(s.Private()); again != nil {
		t.Errorf("a second restore adds %q", again)
	}
}

func TestLineageTellsHistoriesApart(t *testing.T) {
	after := func(s *State, id string, c Command) *State {
		next := s.clone()
		c.ID = id
		next.advance(s, &c)
		return next
	}
	change, recovery := Command{SetGlobals: []Option{}}, Command{SetNode: &Node{UUID: "n", Life: 1}}
	if old := after(&State{Level: 1, Volumes: map[string]*Volume{"v": {}}}, "a", change); old.Lineage.Pool != "" {
		t.Error("a pool at level 1 has a lineage, which the previous release would drop")
	}
	first := after(&State{Level: 2, Volumes: map[string]*Volume{"v": {}}}, "a", change)
	if next := after(first, "b", Command{ChangeProblems: &ChangeProblems{}}); next.Lineage.IsAfter(first.Lineage) {
		t.Error("an event has the disks written")
	}
	second := after(first, "b", change)
	recovered := after(after(after(first, "c", recovery), "d", change), "e", change)
	if !second.Lineage.IsAfter(first.Lineage) || !recovered.Lineage.IsAfter(first.Lineage) {
		t.Errorf("%v or %v is not after %v", second.Lineage, recovered.Lineage, first.Lineage)
	}
	for _, other := range []*State{second, after(first, "f", recovery)} {
		if recovered.Lineage.Includes(other.Lineage) || other.Lineage.Includes(recovered.Lineage) {
			t.Errorf("%v and %v pass for one history", recovered.Lineage, other.Lineage)
		}
	}
}
