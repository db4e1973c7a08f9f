package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
	"github.com/gofs/gofs/server/mgmt/audit"
	"github.com/gofs/gofs/server/mgmt/store"
)

// patience is how long a request waits for its change before it is answered with 202.
const patience = 10 * time.Second

// api serves requests that have a login.
func (s *server) api() http.Handler {
	mux := http.NewServeMux()
	for _, o := range operations() {
		mux.HandleFunc(o.verb+" "+o.path, func(w http.ResponseWriter, r *http.Request) { s.operate(w, r, o) })
	}
	mux.HandleFunc("GET /v1/changes/{id}", s.outcome)
	mux.HandleFunc("GET /v1/login", func(w http.ResponseWriter, r *http.Request) {
		l := loginOf(r)
		send(w, http.StatusOK, &mgmt.Login{Name: l.Name, ReadOnly: l.ReadOnly, Created: l.Created})
	})
	mux.HandleFunc("GET /v1/openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		description, err := openAPI(s.Version)
		answer(w, description, err)
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, http.StatusNotFound, mgmt.CodeBadRequest,
			fmt.Sprintf("there is no %s %s; GET /v1/openapi.json lists the operations", r.Method, r.URL.Path))
	})
	return mux
}

// operate answers a request for o.
func (s *server) operate(w http.ResponseWriter, r *http.Request, o *operation) {
	login, volume := loginOf(r), cmp.Or(r.PathValue("name"), r.PathValue("source"))
	from := fmt.Sprintf("%s (login %s)", hostOf(r.RemoteAddr), login.Name)
	if login.ReadOnly && o.verb != http.MethodGet {
		err := &mgmt.Error{Code: mgmt.CodeNotAllowed, Message: "login " + login.Name + " is read-only"}
		s.note(from, o, nil, s.State(), err)
		answer(w, nil, err)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, mostBody)
	q, err := o.read(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, mgmt.CodeBadRequest, "the request cannot be read: "+err.Error())
		return
	}
	call := func(ctx context.Context) (any, error) {
		before := s.State()
		reply, err := o.call(mgmt.WithLogin(ctx, login.Hash), s.Routes, q)
		if err != nil && err.Error() == store.NoVolume(volume).Error() { // GlusterFS's commands have no code for it
			err = &mgmt.Error{Code: mgmt.CodeNoVolume, Message: err.Error()}
		}
		s.note(from, o, q, before, err)
		return reply, err
	}
	if o.verb == http.MethodGet {
		reply, err := s.get(r, call)
		answer(w, reply, err)
	} else if c := s.changes.begin(login.Name, call); c != nil {
		await(w, r, c)
	} else {
		w.Header().Set("Retry-After", "1")
		refuse(w, http.StatusTooManyRequests, mgmt.CodeInternal, "this node is busy with other changes; try again")
	}
}

// get answers a GET with call. That happens at once, also without a majority and without the silent nodes, unless the
// caller prefers an error to an old answer.
func (s *server) get(r *http.Request, call func(context.Context) (any, error)) (any, error) {
	if !strings.Contains(r.Header.Get("Prefer"), "current") {
		return call(s.Hurried(r.Context()))
	}
	if err := s.CatchUp(r.Context()); err != nil {
		return nil, err
	}
	return call(r.Context())
}

// note adds a change to the audit log. before is the state that it met.
func (s *server) note(from string, o *operation, q any, before *store.State, err error) {
	if o.verb == http.MethodGet {
		return
	}
	request, _ := json.Marshal(q) // it was read from JSON
	e := mgmt.AuditEntry{Event: o.method, From: from}
	var described bool
	if e.About, described = audit.About(o.method, request); !described {
		var named mgmt.NameReq
		json.Unmarshal(request, &named)
		e.About = named.Name
	}
	if e.About = withNames(e.About, before); err != nil {
		e.Refused = err.Error()
	}
	s.Audit(e)
}

// withNames replaces the IDs of devices and jobs in a text. Nobody could tell later what they stood for.
func withNames(text string, s *store.State) string {
	words := strings.Fields(text)
	for i, word := range words {
		if d := s.Devices[word]; d != nil {
			words[i] = d.Name()
		} else if j := s.JobWithID(words[0], word); j != nil {
			words[i] = j.Kind
		}
	}
	return strings.Join(words, " ")
}

// outcome answers for a change that was begun earlier.
func (s *server) outcome(w http.ResponseWriter, r *http.Request) {
	if c := s.changes.find(loginOf(r).Name, r.PathValue("id")); c != nil {
		await(w, r, c)
		return
	}
	refuse(w, http.StatusGone, mgmt.CodeInternal,
		"that change is unknown to this node or has expired; check whether it took effect, and send it again if not")
}

// await answers with the outcome of c, or with where that will be.
func await(w http.ResponseWriter, r *http.Request, c *change) {
	if r.Method == http.MethodGet || !strings.Contains(r.Header.Get("Prefer"), "respond-async") {
		select {
		case <-c.done:
			answer(w, c.reply, c.err)
			return
		case <-time.After(patience):
		case <-r.Context().Done():
		}
	}
	location := "/v1/changes/" + c.id
	w.Header().Set("Location", location)
	send(w, http.StatusAccepted, &rest.Accepted{Location: location})
}

// answer sends what a method has returned.
func answer(w http.ResponseWriter, reply any, err error) {
	if err == nil {
		send(w, http.StatusOK, reply)
		return
	}
	refusal := mgmt.Errorf("%v", err)
	errors.As(err, &refusal)
	send(w, statusOf(err), refusal)
}

func statusOf(err error) int {
	if err == (unfinished{context.DeadlineExceeded}) { // after 503 a client would ask another node to begin again
		return http.StatusGatewayTimeout
	}
	switch mgmt.ErrorCode(err) {
	case mgmt.CodeBadRequest:
		return http.StatusBadRequest
	case mgmt.CodeNotAllowed:
		return http.StatusForbidden
	case mgmt.CodeNoVolume, mgmt.CodeNoDevice, mgmt.CodeNoFile:
		return http.StatusNotFound
	case mgmt.CodeExists, mgmt.CodeInUse, mgmt.CodeHasBricks:
		return http.StatusConflict
	case mgmt.CodeNoSpace:
		return http.StatusInsufficientStorage
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		strings.Contains(err.Error(), mgmt.NoQuorum) {
		return http.StatusServiceUnavailable
	}
	return http.StatusUnprocessableEntity
}

// read makes the method's request of r. The path, and what the operation fixes, come last and win: else a GET could be
// made to change something.
func (o *operation) read(r *http.Request) (any, error) {
	q := reflect.New(o.request)
	if o.hasBody() {
		d := json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(q.Interface()); err != nil && err != io.EOF {
			return nil, err
		}
		if _, err := d.Token(); err != io.EOF {
			return nil, errors.New("unexpected data after the JSON value")
		}
	}
	values := r.URL.Query()
	for name := range values {
		if !slices.Contains(o.query, name) {
			return nil, fmt.Errorf("unknown parameter %q", name)
		}
	}
	for _, name := range o.inPath {
		values.Set(name, r.PathValue(name))
	}
	for name, value := range o.fixed {
		values.Set(name, value)
	}
	for name, texts := range values {
		if err := set(field(q.Elem(), name), texts); err != nil {
			return nil, fmt.Errorf("%s cannot be %q", name, texts[0])
		}
	}
	if o.choice != "" {
		choice := field(q.Elem(), o.choice)
		word, err := parse.Word(choice.String(), o.choices...)
		if err != nil {
			return nil, fmt.Errorf("%s must be one of %s", o.choice, strings.Join(o.choices, ", "))
		}
		choice.SetString(word)
	}
	return q.Interface(), nil
}

// field returns the field of a struct that has this name in JSON; a.b is one in a.
func field(v reflect.Value, name string) reflect.Value {
	for part := range strings.SplitSeq(name, ".") {
		fields := reflect.VisibleFields(v.Type())
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool {
			return strings.Split(f.Tag.Get("json"), ",")[0] == part
		})
		v = v.FieldByIndex(fields[i].Index) // TestOpenAPI looks up all names of the table
	}
	return v
}

// set gives a field the value of a parameter.
func set(f reflect.Value, texts []string) error {
	switch f.Kind() {
	case reflect.String:
		f.SetString(texts[0])
	case reflect.Slice:
		f.Set(reflect.ValueOf(texts))
	case reflect.Bool:
		on, err := parse.Bool(texts[0])
		f.SetBool(on)
		return err
	default:
		return json.Unmarshal([]byte(texts[0]), f.Addr().Interface())
	}
	return nil
}
