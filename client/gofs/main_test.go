package gofs

import (
	"log"
	"os"
	"testing"

	"github.com/gofs/gofs/tests/memvolume"
)

// wholeRun is the memvolume.Test of the examples.
type wholeRun struct{}

func (wholeRun) Cleanup(func()) {}
func (wholeRun) Fatal(a ...any) { log.Fatal(a...) }

func TestMain(m *testing.M) {
	os.Setenv("GOFS_URL", memvolume.New(wholeRun{}).NewLink().URL)
	os.Setenv("GOFS_KEY", "/nonexistent/key") // this machine may be a client of a real pool
	os.Unsetenv("GOFS_INVITATION")
	m.Run()
}
