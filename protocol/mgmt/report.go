package mgmt

// Calls for gofs report. They return files by their names in the report.
var (
	// ReportNode returns the system's files and the ends of the logs of the node with a UUID, without secrets.
	ReportNode = Method[NameReq, map[string][]byte]{"report", Root}
	// MemberReport is ReportNode for the node that is asked.
	MemberReport = Method[None, map[string][]byte]{"peer report", Members}
)
