package scenario

import "regexp"

// settings maps each setting to the syntax of its value.
var settings = map[string]string{
	"workload": "WORKLOAD", "volume": "VOLUME", "seed": "SEED", "latency": "LATENCY", "cache": "CACHE",
	"small-brick": "BOOL",
	"far-arbiter": "BOOL",
	"witness":     "BOOL",
	"subtrees":    "BOOL",
	"widen-names": "LIMIT",
	"widen-size":  "LIMIT",
	"reaches":     "RULE",
}

const (
	offlineOption = " [offline=BRICK]"
	faultOptions  = offlineOption + " [fails-on=BRICKS] [no-blame]"
)

// verbs has the usage of each verb, by kind of actor. The empty kind is for sequential steps. Saved scenarios rely on
// what a verb means, so add a verb or an option rather than change one.
var verbs = map[string]map[string]string{
	"": {
		"create": "ENTRY" + offlineOption,
		"mkdir":  "ENTRY" + offlineOption,
		"lookup": "ENTRY" + offlineOption,
		"write":  "ENTRY" + offlineOption,
		"heal":   "INODE" + offlineOption,
		"remove": "ENTRY" + faultOptions,
		"link":   "ENTRY ENTRY" + faultOptions,
		"rename": "ENTRY ENTRY" + faultOptions,
	},
	"owner": {
		"create":     "FILE [as=FD] [append]",
		"mkfifo":     "FILE",
		"mkdir":      "DIR",
		"unlink":     "FILE",
		"rmdir":      "DIR",
		"rename":     "FILE FILE",
		"rename-dir": "DIR DIR",
		"link":       "FILE FILE",
		"open":       "FILE FD [append]",
		"close":      "FD",
		"write":      "FD OFFSET",
		"truncate":   "FILE OFFSET",
		"chmod":      "TARGET MODE",
		"setxattr":   "TARGET",
		"read":       "TARGET [reopen]",
		"stat":       "TARGET",
		"lookup":     "FILE",
		"list":       "TOP [pause=DURATION]",
	},
	"sharer": {
		"create":        "NAME",
		"unlink":        "NAME-OR-LINK",
		"rename":        "NAME NAME",
		"link":          "NAME LINK",
		"lookup":        "NAME-OR-LINK",
		"write":         "SHARED",
		"truncate":      "SHARED",
		"chmod":         "SHARED MODE",
		"setxattr":      "SHARED",
		"read":          "SHARED",
		"append":        "",
		"locked-append": "",
	},
	"writer": {
		"write":    "OFFSET LENGTH",
		"punch":    "OFFSET LENGTH",
		"truncate": "OFFSET",
		"read":     "",
		"fsync":    "",
		"reopen":   "",
		"append":   "",
		"fill":     "OFFSET LENGTH",
		"replace":  "",
		"purge":    "",
	},
	"app": {
		"append":    "[identical] [fsync]",
		"relocate":  "",
		"pause":     "DURATION",
		"offline":   "BRICK DURATION",
		"crash":     "BRICK DURATION [power-loss] [no-heal]",
		"slow-link": "BRICK DURATION",
		"blackout":  "DURATION",
		"die":       "",
		"write":     "BLOCK [shared] [fsync]",
		"save":      "",
		"remove":    "",
		"archive":   "DAY [link]",
		"draw":      "DURATION [flock] [fsync]",
		"take":      "JOB [unlink]",
		"move":      "BOX [into=BOX]",
		"cut":       "DURATION [lossy]",
		"syncfs":    "",
	},
	"pool": {"crash": "DURATION [power-loss]"},
	"client": {
		"cut":        "DURATION [lossy]",
		"disconnect": "BRICK DURATION",
		"slow-link":  "BRICK DURATION [lossy]",
		"crash":      "",
	},
	"brick": {
		"offline":     "DURATION",
		"stop":        "DURATION",
		"crash":       "DURATION [power-loss]",
		"die":         "DURATION [silently]",
		"lose-shards": "",
		"disk-full":   "DURATION [one-in=ODDS] [more-fops]",
		"disk-error":  "DURATION [one-in=ODDS] [more-fops]",
	},
	"healer": {"heal": ""},
	"mover": {
		"rebalance":  "[drain=SET] [batch] [subtrees]",
		"disconnect": "BRICK DURATION",
		"crash":      "",
	},
}

// A syntax is what a word in a usage stands for.
type syntax struct {
	pattern *regexp.Regexp
	want    string // for error messages
}

func like(pattern, want string) syntax {
	return syntax{regexp.MustCompile("^(" + pattern + ")$"), want}
}

const (
	dirPattern  = `(/shared[01])?(/o[0-5]\.dir\d){1,2}`
	filePattern = `(/shared[01])?(/o[0-5]\.dir\d){0,2}/o[0-5]\.f\d`
)

var syntaxes = map[string]syntax{
	"WORKLOAD": like(`concurrent|sequential`, "concurrent or sequential"),
	"VOLUME": like(`[23]x1|[1-3]x(2|3|2\+1|3-1)|1x6-2`,
		"up to 3 sets of up to 3 replicas, such as 2x3 or 1x2+1, or the dispersed 2x3-1 or 1x6-2"),
	"SEED":    like(`\d{1,19}`, "a number"),
	"LATENCY": like(`[1-9]\d{0,3}us|[1-9]ms`, "a latency below 10ms, such as 200us"),
	"CACHE":   like(`none|read|write-back`, "none, read or write-back"),
	"BOOL":    like(`yes|no`, "yes or no"),
	"LIMIT":   like(`off|[1-9]\d{0,2}`, "off, or a number from 1 to 999"),
	"RULE":    like(`[a-z]+(-[a-z]+)*`, "the name of a rule, such as failed-replica-is-blamed"),

	"TIME": like(`\d{1,3}(\.\d{1,6})?`, "a setting, or a time in seconds such as 1.25"),
	"ACTOR": like(`owner[0-5]|(sharer|writer|app|client|healer)[0-2]|brick\d|pool|mover`,
		"owner0-5, sharer0-2, writer0-2, app0-2, client0-2, healer0-2, a brick, pool or mover"),
	"BRICK":    like(`brick\d`, "a brick such as brick0"),
	"BRICKS":   like(`brick\d(,brick\d)*`, "bricks such as brick0,brick2"),
	"SET":      like(`set\d`, "a replica set such as set0"),
	"DURATION": like(`\d{1,3}(\.\d{1,6})?(s|ms|us)`, "a duration such as 1.5s or 20ms"),
	"ODDS":     like(`[1-9]\d?`, "a number from 1 to 99"),
	"LENGTH":   like(`[1-9]\d?`, "a number from 1 to 99"),
	"OFFSET":   like(`\d{1,3}`, "a number below 1000"),
	"MODE":     like(`[0-7]{1,3}`, "an octal mode such as 644"),

	"BLOCK": like(`[0-3]`, "a number from 0 to 3"),
	"JOB":   like(`job\d{1,4}`, "a file such as job7"),
	"DAY":   like(`day\d{1,4}`, "a directory such as day7"),
	"BOX":   like(`box[0-2]`, "box0, box1 or box2"),

	"FD":           like(`fd\d+`, "a descriptor such as fd1"),
	"TOP":          like(`/|/shared[01]`, "/, /shared0 or /shared1"),
	"DIR":          like(dirPattern, "an owner's directory such as /shared0/o1.dir0"),
	"FILE":         like(filePattern, "an owner's file such as /shared0/o1.f2"),
	"TARGET":       like(filePattern+"|"+dirPattern+`|fd\d+`, "an owner's file or directory, or a descriptor"),
	"NAME":         like(`/shared0/c[0-2]`, "/shared0/c0, c1 or c2"),
	"LINK":         like(`/shared0/h[01]`, "/shared0/h0 or h1"),
	"NAME-OR-LINK": like(`/shared0/(c[0-2]|h[01])`, "/shared0/c0, c1, c2, h0 or h1"),
	"SHARED":       like(`/s[01]`, "/s0 or /s1"),
	"ENTRY":        like(`\w*/\w+`, "a directory entry such as /f1 or d2/f1"),
	"INODE":        like(`/|\w+`, "/ or the name with which an inode was created"),
}
