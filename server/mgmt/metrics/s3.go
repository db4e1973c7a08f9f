package metrics

import "github.com/gofs/gofs/protocol/mgmt"

var (
	s3Up       = desc("s3_up", "Whether this node's S3 server is running and listens, if it should.")
	s3Requests = desc("s3_requests_total", "Requests that this node's S3 server has received.", "bucket", "operation")
	s3Errors   = desc("s3_errors_total", "Its replies with a status of 4xx or 5xx.", "bucket", "status")
	s3Read     = desc("s3_read_bytes_total", "Bytes of objects that it has sent.", "bucket")
	s3Written  = desc("s3_written_bytes_total", "Bytes of objects that it has stored.", "bucket")
	s3Failing  = desc("s3_bucket_unreachable", "1 if its last attempt to reach a bucket has failed.", "bucket")
)

// s3 shows a node's S3 server, which is nil if there should be none.
func (s sink) s3(server *mgmt.S3Server) {
	if server == nil {
		return
	} else if s.gauge(s3Up, truth(server.Online)); server.Status == nil {
		return
	}
	for bucket, c := range server.Status.Buckets {
		for operation, count := range c.Requests {
			s.counter(s3Requests, float64(count), bucket, operation)
		}
		s.counter(s3Errors, float64(c.ClientErrors), bucket, "4xx")
		s.counter(s3Errors, float64(c.ServerErrors), bucket, "5xx")
		s.counter(s3Read, float64(c.Read), bucket)
		s.counter(s3Written, float64(c.Written), bucket)
	}
	for bucket := range server.Status.Unreachable {
		s.gauge(s3Failing, 1, bucket)
	}
}
