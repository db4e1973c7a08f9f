// Image makes the container images of a release, without a container engine or a registry:
//
//	image build CONFIG PLATFORM NAME ARCHIVE <LAYER
//	image index NAME DIR ARCHIVE...
//
// "build" writes an image of one layer, a tar file, as an ARCHIVE for "docker load". CONFIG is a JSON file with the
// "config" object of the OCI image specification, and PLATFORM is like linux/arm/v6. The image is dated
// $SOURCE_DATE_EPOCH. "index" combines such archives into one multi-architecture image, in the OCI layout DIR.
//
// The library's own command, crane, can set an entry point only on an image that is in a registry.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

func main() {
	err := errors.New("usage: image build CONFIG PLATFORM NAME ARCHIVE <LAYER, or image index NAME DIR ARCHIVE")
	switch args := os.Args[1:]; {
	case len(args) == 5 && args[0] == "build":
		err = build(args[1], args[2], args[3], args[4])
	case len(args) >= 4 && args[0] == "index":
		err = index(args[1], args[2], args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func build(configPath, platform, imageName, archive string) error {
	config, err := readConfig(configPath, platform)
	if err != nil {
		return err
	}
	tag, err := name.NewTag(imageName)
	if err != nil {
		return err
	}
	layer, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	image, err := assemble(config, func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(layer)), nil })
	if err != nil {
		return err
	}
	return tarball.WriteToFile(archive, tag, image)
}

func readConfig(path, platform string) (*v1.ConfigFile, error) {
	p, err := v1.ParsePlatform(platform)
	if err != nil {
		return nil, err
	}
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	config := &v1.ConfigFile{OS: p.OS, Architecture: p.Architecture, Variant: p.Variant,
		Created: v1.Time{Time: time.Unix(seconds, 0).UTC()}}
	return config, json.Unmarshal(text, &config.Config)
}

// assemble returns an OCI image with this configuration and a single layer.
func assemble(config *v1.ConfigFile, open tarball.Opener) (v1.Image, error) {
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	config.RootFS, config.History = v1.RootFS{Type: "layers"}, nil // Append fills them in
	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	if image, err = mutate.ConfigFile(image, config); err != nil {
		return nil, err
	}
	return mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: config.Created}})
}

func index(imageName, dir string, archives []string) error {
	var all v1.ImageIndex = empty.Index
	for _, archive := range archives {
		image, platform, err := load(archive)
		if err != nil {
			return fmt.Errorf("%s: %w", archive, err)
		}
		all = mutate.AppendManifests(all,
			mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: platform}})
	}
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	return path.AppendIndex(all, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": imageName, "io.containerd.image.name": imageName}))
}

// load reads an archive that build has written. That format has no media types, so it assembles the image again.
func load(archive string) (v1.Image, *v1.Platform, error) {
	image, err := tarball.ImageFromPath(archive, nil)
	if err != nil {
		return nil, nil, err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return nil, nil, err
	}
	layers, err := image.Layers()
	if err != nil {
		return nil, nil, err
	}
	image, err = assemble(config, layers[0].Compressed)
	return image, config.Platform(), err
}
