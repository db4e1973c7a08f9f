package blocksum

import (
	"bytes"
	"os"
	"testing"
)

// Whatever happens to a table, it yields the right checksums or none.
func FuzzTable(f *testing.F) {
	file, err := os.Create(f.TempDir() + "/table")
	if err != nil {
		f.Fatal(err)
	}
	defer file.Close()
	want := make([]uint32, 3*PerPage)
	for k := range want {
		want[k] = uint32(k + 1)
	}
	if err := Write(file, 0, want); err != nil {
		f.Fatal(err)
	}
	table, _ := os.ReadFile(file.Name())
	f.Add(uint(600), []byte{0xff})
	f.Add(uint(PageSize), table[:PageSize]) // a misplaced write
	f.Add(uint(0), []byte{})
	f.Fuzz(func(t *testing.T, at uint, damage []byte) {
		damaged, got := bytes.Clone(table), make([]uint32, len(want))
		copy(damaged[at%uint(len(table)):], damage)
		_, err := Read(bytes.NewReader(damaged), 0, got)
		for k, sum := range got {
			if err != nil || sum != want[k] && (sum != Unknown || len(damage) == 0) {
				t.Fatalf("block %d has checksum %d: %v", k, sum, err)
			}
		}
	})
}
