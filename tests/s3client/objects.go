package s3client

import (
	"crypto/md5"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// An Object is what Get returns.
type Object struct {
	Data    []byte
	ETag    string // with its quotes
	Version string
}

// ETag returns the ETag of data that was uploaded in one request.
func ETag(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }

// A Condition is what has to hold for a change. The zero value always holds.
type Condition struct {
	Absent bool   `json:",omitempty"` // there is no object
	Match  string `json:",omitempty"` // the object has this ETag
}

func (c Condition) addTo(h http.Header) {
	if c.Absent {
		h.Set("If-None-Match", "*")
	}
	if c.Match != "" {
		h.Set("If-Match", c.Match)
	}
}

// Get downloads an object. Here and elsewhere, a key may have only letters, digits and "/-._~".
func (c *Client) Get(key string) (Object, error) {
	return c.send(request{method: http.MethodGet, key: key})
}

// Put uploads an object.
func (c *Client) Put(key string, data []byte) error { return c.PutIf(Condition{}, key, data) }

// PutIf is Put with a condition.
func (c *Client) PutIf(condition Condition, key string, data []byte) error {
	_, err := c.send(request{method: http.MethodPut, key: key, condition: condition, body: data, withMD5: true})
	return err
}

// Delete deletes an object.
func (c *Client) Delete(key string) error { return c.DeleteIf(Condition{}, key) }

// DeleteIf is Delete with a condition.
func (c *Client) DeleteIf(condition Condition, key string) error {
	_, err := c.send(request{method: http.MethodDelete, key: key, condition: condition})
	return err
}

// GetVersion downloads a version of an object.
func (c *Client) GetVersion(key, version string) (Object, error) {
	return c.send(request{method: http.MethodGet, key: key, query: url.Values{"versionId": {version}}})
}

// DeleteVersion deletes a version of an object for good.
func (c *Client) DeleteVersion(key, version string) error {
	_, err := c.send(request{method: http.MethodDelete, key: key, query: url.Values{"versionId": {version}}})
	return err
}

// Configure gives a setting of the bucket, such as "versioning", a value in XML.
func (c *Client) Configure(setting, value string) error {
	_, err := c.send(request{method: http.MethodPut, query: url.Values{setting: {""}}, body: []byte(value),
		withMD5: true})
	return err
}

// An Entry is an object in a listing.
type Entry struct {
	Key, ETag string
	Size      int
}

// List returns all objects whose keys begin with prefix.
func (c *Client) List(prefix string) (all []Entry, _ error) {
	for query := (url.Values{"list-type": {"2"}, "prefix": {prefix}}); ; {
		var page struct {
			Contents              []Entry
			IsTruncated           bool
			NextContinuationToken string
		}
		if err := c.ask(request{method: http.MethodGet, query: query}, &page); err != nil {
			return nil, err
		}
		if all = append(all, page.Contents...); !page.IsTruncated {
			return all, nil
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}

// PutParts uploads an object in parts. All but the last need at least 5 MiB. It aborts an upload that the server
// has refused.
func (c *Client) PutParts(key string, parts ...[]byte) error {
	var begun struct {
		ID string `xml:"UploadId"`
	}
	begin := request{method: http.MethodPost, key: key, query: url.Values{"uploads": {""}}}
	if err := c.ask(begin, &begun); err != nil {
		return err
	}
	err := c.finish(key, begun.ID, parts)
	if Code(err) != "" {
		_, aborting := c.send(request{method: http.MethodDelete, key: key, query: url.Values{"uploadId": {begun.ID}}})
		err = errors.Join(err, aborting)
	}
	return err
}

// finish sends the parts of an upload, and completes it.
func (c *Client) finish(key, id string, parts [][]byte) error {
	list := ""
	for i, data := range parts {
		part, err := c.send(request{method: http.MethodPut, key: key, body: data,
			query: url.Values{"uploadId": {id}, "partNumber": {strconv.Itoa(i + 1)}}})
		if err != nil {
			return err
		}
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, part.ETag)
	}
	var completed struct { // S3 can send an error here after the status 200, which then does not parse
		XMLName xml.Name `xml:"CompleteMultipartUploadResult"`
	}
	return c.ask(request{method: http.MethodPost, key: key, query: url.Values{"uploadId": {id}},
		body: []byte("<CompleteMultipartUpload>" + list + "</CompleteMultipartUpload>")}, &completed)
}

// ask makes a request whose reply is XML.
func (c *Client) ask(q request, result any) error {
	reply, err := c.send(q)
	if err != nil {
		return err
	}
	return xml.Unmarshal(reply.Data, result)
}
