package mgmt

// Directory quotas (docs/manual/quota.md).
var (
	// VolumeQuota turns quotas on or off, changes a limit, or starts a recount.
	VolumeQuota = Method[QuotaReq, *QuotaReply]{"volume quota", Root}
	// QuotaList lists a volume's limits with their usage.
	QuotaList = Method[QuotaListReq, *Quotas]{"volume quota list", Root}
	// AskQuota asks a brick for its counts.
	AskQuota = Method[QuotaAsk, *BrickQuota]{"quota", Root}
	// AskDirectory asks a brick for the GFID of the directory at a path. The error has CodeNoFile if there is none.
	AskDirectory = Method[NameReq, string]{"directory", Root}
)

// The values of QuotaReq.Op, which are the words of the command line.
const (
	QuotaEnable        = "enable"
	QuotaDisable       = "disable"
	QuotaLimitUsage    = "limit-usage"
	QuotaLimitObjects  = "limit-objects"
	QuotaRemove        = "remove"
	QuotaRemoveObjects = "remove-objects"
	QuotaRecount       = "recount"

	// These are about the default for each directory in QuotaReq.Path.
	QuotaDefaultUsage         = "default-usage"
	QuotaDefaultObjects       = "default-objects"
	QuotaRemoveDefault        = "remove-default"
	QuotaRemoveDefaultObjects = "remove-default-objects"
)

// QuotaReq is the request of VolumeQuota.
type QuotaReq struct {
	Name string `json:"name"` // of the volume
	Op   string `json:"op"`
	Path string `json:"path,omitempty"` // of a directory, from the volume's root; see QuotePath
	// Dir is the GFID of a directory that has a limit, in place of Path. It stays valid if that is renamed or deleted.
	Dir  string `json:"gfid,omitempty"`
	Hard int64  `json:"hard,omitempty"` // the limit, in bytes or inodes
	Soft int64  `json:"soft,omitempty"` // as a percentage of Hard; 0 for features.default-soft-limit
}

// QuotaReply answers VolumeQuota.
type QuotaReply struct {
	Warnings []string `json:"warnings,omitempty"`
}

// QuotaListReq is the request of QuotaList.
type QuotaListReq struct {
	Name  string   `json:"name"`            // of the volume
	Paths []string `json:"paths,omitempty"` // the directories to list; all that have limits if empty
}

// Quotas are the limits of a volume.
type Quotas struct {
	Limits []Quota `json:"limits"` // by path, or in the order of the request
	// Defaults are the limits that directories give to each directory in them. They have no usage.
	Defaults []Quota `json:"defaults,omitempty"`
	// Omitted is how many directories with a default, at least, are not in Limits, because there are too many.
	Omitted int `json:"omitted,omitempty"`
	// Warnings say why the numbers may not be exact or final: a brick is counting, or a whole set is offline.
	Warnings []string `json:"warnings,omitempty"`
	// Failures say which bricks cannot count, and why.
	Failures []string `json:"failures,omitempty"`
}

// A Quota is a directory with its limits and usage.
type Quota struct {
	Dir     string     `json:"gfid,omitempty"`
	Path    string     `json:"path"`              // for display: it may be shortened, and is escaped as by Escape
	Missing bool       `json:"missing,omitempty"` // the directory does not exist; Path is where it was given its limit
	Bytes   QuotaLimit `json:"bytes"`
	Inodes  QuotaLimit `json:"inodes"`
	Dirs    int64      `json:"dirs"` // how many of the inodes are directories, including this one
}

// A QuotaLimit is the limit on one resource.
type QuotaLimit struct {
	Hard        int64   `json:"hard"` // 0 if there is no limit
	Soft        int64   `json:"soft"`
	SoftPercent float64 `json:"softPercent"`
	Used        int64   `json:"used"`
	// Reached says that nothing more fits. Bytes are counted in blocks, so Used can then be a little less than Hard.
	Reached bool `json:"reached"`
	// Default says that the limit is the default of the directory's parent.
	Default bool `json:"default,omitempty"`
}

// OverSoft reports whether the usage has reached the soft limit.
func (l QuotaLimit) OverSoft() bool { return l.Reached || l.Hard > 0 && l.Used >= l.Soft }

// QuotaAsk is the request of AskQuota.
type QuotaAsk struct {
	Recount bool `json:"recount,omitempty"` // starts a new scan
	// Dirs are the GFIDs of directories whose usage is wanted even if they have no limit.
	Dirs []string `json:"dirs,omitempty"`
	// Fullest, unless it is 0, asks for only so many of the directories that get a default: those nearest to it.
	Fullest int `json:"fullest,omitempty"`
}

// FullestQuotas is QuotaAsk.Fullest for all but a full listing. Each directory takes about 150 bytes for each brick,
// and the answers of a node's bricks have to fit into one message.
const FullestQuotas = 500

// BrickQuota is the state of one brick's counting.
type BrickQuota struct {
	Version   uint64  `json:"version"`   // of the limits that it has; 0 if quotas are off
	Obeyed    bool    `json:"obeyed"`    // no client relies on earlier limits any more
	Estimated bool    `json:"estimated"` // its first scan has not ended
	Scanning  bool    `json:"scanning"`
	Progress  float64 `json:"progress"`          // of the scan, from 0 to 1
	Failure   string  `json:"failure,omitempty"` // of the last scan
	// Dirs has the directories with limits that exist on the brick, by GFID.
	Dirs map[string]DirUsage `json:"dirs"`
	// Children has those of Dirs that get a default, by their parent. Omitted is how many more there are.
	Children map[string][]string `json:"children,omitempty"`
	Omitted  int                 `json:"omitted,omitempty"`
	// Inherited has the limits that GlusterFS left on the brick, once Estimated is false.
	Inherited []InheritedLimit `json:"inherited,omitempty"`
}

// DirUsage is what one brick has below a directory.
type DirUsage struct {
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
	Files int64  `json:"files"`
	Dirs  int64  `json:"dirs"`
	Sole  int64  `json:"sole,omitempty"` // as in fop.Usage
}

// An InheritedLimit is a limit that GlusterFS has stored on a directory.
type InheritedLimit struct {
	Dir     string `json:"dir"` // its GFID
	Path    string `json:"path"`
	Objects bool   `json:"objects,omitempty"` // it limits inodes rather than bytes
	Hard    int64  `json:"hard"`
	Soft    int64  `json:"soft,omitempty"` // as in QuotaReq
}
