// Package installed asks the gofs binary on the disk which release it is. A daemon or a mount does that before it makes
// way for that binary, since there is no way back if its successor cannot start.
//
// The answer is the output of --version, which older and newer releases read too. So its first line and the line with
// the levels must keep their form.
package installed

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// LevelsHeading begins the line of --version that has the feature.Range.
const LevelsHeading = "Feature levels: "

// answerTime is how long the binary may take, on a busy machine that has to read it from the disk.
const answerTime = 30 * time.Second

// Check returns the version of the binary at path, or an error unless that runs and supports level. what names the
// thing that has the level, such as "the pool".
func Check(ctx context.Context, path, what string, level feature.Level) (version string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "--version")
	cmd.Args[0] = "gofs" // under GlusterFS's names, it begins with GlusterFS's version
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s does not run (%w); install gofs again", path, err)
	}
	version, levels := parse(string(out))
	if version == "" {
		return "", fmt.Errorf("%s does not answer as gofs; install gofs again", path)
	}
	return version, levels.Check(what, level, "the installed gofs "+version)
}

// parse reads the output of --version. The version is "" if that is not the output of a release of gofs.
func parse(text string) (version string, levels feature.Range) {
	fmt.Sscanf(text, "gofs %s", &version)
	_, line, _ := strings.Cut(text, "\n"+LevelsHeading)
	switch n, _ := fmt.Sscanf(line, "%d to %d", &levels.Oldest, &levels.Newest); n {
	case 0:
		return "", levels
	case 1:
		levels.Newest = levels.Oldest
	}
	return version, levels
}
