package logfile

import (
	"io"
	"log/slog"
	"os"
)

// Level returns the level with one of GlusterFS's names. ok is false for any other text, which stands for INFO.
func Level(name string) (level slog.Level, ok bool) {
	switch name {
	case "TRACE":
		return slog.LevelDebug - 4, true
	case "DEBUG":
		return slog.LevelDebug, true
	case "INFO":
		return slog.LevelInfo, true
	case "WARNING":
		return slog.LevelWarn, true
	case "ERROR":
		return slog.LevelError, true
	case "CRITICAL":
		return slog.LevelError + 4, true
	case "NONE":
		return slog.LevelError + 100, true
	}
	return slog.LevelInfo, false
}

// Logger opens path for appending and returns a log in it, with one line per event. Its level may change at any time.
// For the path "-" the log is standard error, and the File nil.
func Logger(path string, level *slog.LevelVar) (*slog.Logger, *File, error) {
	var out io.Writer = os.Stderr
	var file *File
	if path != "-" {
		var err error
		if file, err = Open(path); err != nil {
			return nil, nil, err
		}
		out = file
	}
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level})), file, nil
}
