package server

import (
	"reflect"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/gofs/gofs/s3/bucket"
)

// A dozen types of requests and replies each have a field for each of ten algorithms, such as ChecksumCRC32C.

func checksumField(message any, algorithm types.ChecksumAlgorithm) reflect.Value {
	return reflect.ValueOf(message).Elem().FieldByName("Checksum" + string(algorithm))
}

// checksumIn returns the checksum that a pointer to a request has, without a type. It is zero if there is none.
func checksumIn(request any) bucket.Checksum {
	for _, algorithm := range types.ChecksumAlgorithm("").Values() {
		if field := checksumField(request, algorithm); field.IsValid() && text(field.Interface().(*string)) != "" {
			return bucket.Checksum{Algorithm: algorithm, Value: field.Elem().String()}
		}
	}
	return bucket.Checksum{}
}

// withChecksum sets the value of a checksum in a reply, and returns that.
func withChecksum[R any](reply *R, sum bucket.Checksum) *R {
	if field := checksumField(reply, sum.Algorithm); field.IsValid() && field.Type() == reflect.TypeFor[*string]() {
		field.Set(reflect.ValueOf(optional(sum.Value)))
	}
	return reply
}
