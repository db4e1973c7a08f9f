package gofs_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"time"

	"github.com/gofs/gofs/client/gofs"
)

// To run the examples, set GOFS_URL to something like gofs://s1/data. On a machine outside the pool, also set
// GOFS_INVITATION for the first run of this one. GOFS_KEY may stay empty.
func Example() {
	opts := &gofs.Options{Invitation: os.Getenv("GOFS_INVITATION"), Credential: os.Getenv("GOFS_KEY")}
	v, err := gofs.Dial(context.Background(), os.Getenv("GOFS_URL"), opts)
	if err != nil {
		log.Fatal(err)
	}
	if err := v.WriteFile("hello.txt", []byte("Hello"), 0o644); err != nil {
		log.Fatal(err)
	}
	text, err := v.ReadFile("hello.txt")
	if err != nil {
		log.Fatal(err)
	}
	if err := v.Close(); err != nil { // this makes the file durable
		log.Fatal(err)
	}
	fmt.Println(string(text))
	// Output: Hello
}

// Readers see either the old settings or the new ones, even after a power failure.
func ExampleVolume_Rename() {
	opts := &gofs.Options{Credential: os.Getenv("GOFS_KEY")}
	v, err := gofs.Dial(context.Background(), os.Getenv("GOFS_URL"), opts)
	if err != nil {
		log.Fatal(err)
	}
	f, err := v.Create("settings.new")
	if err != nil {
		log.Fatal(err)
	}
	_, err = f.WriteString("color = blue\n")
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = v.Rename("settings.new", "settings")
	}
	fmt.Println(errors.Join(err, v.Close()))
	// Output: <nil>
}

// A program waits up to a minute for its turn, and then keeps others out.
func ExampleFile_Lock() {
	opts := &gofs.Options{Credential: os.Getenv("GOFS_KEY")}
	v, err := gofs.Dial(context.Background(), os.Getenv("GOFS_URL"), opts)
	if err != nil {
		log.Fatal(err)
	}
	defer v.Close()
	f, err := v.OpenFile("ledger", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := f.WithContext(ctx).Lock(gofs.Lock{}); err != nil {
		log.Fatal(err)
	}

	reader, err := v.Open("ledger")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(errors.Is(reader.TryLock(gofs.Lock{Shared: true}), gofs.ErrLocked))
	// Output: true
}

func ExampleVolume_FS() {
	opts := &gofs.Options{Credential: os.Getenv("GOFS_KEY")}
	v, err := gofs.Dial(context.Background(), os.Getenv("GOFS_URL"), opts)
	if err != nil {
		log.Fatal(err)
	}
	defer v.Close()
	if err := v.MkdirAll("albums/2026/summer", 0o755); err != nil {
		log.Fatal(err)
	}
	fmt.Println(fs.Glob(v.FS(), "albums/*/*"))
	// Output: [albums/2026/summer] <nil>
}
