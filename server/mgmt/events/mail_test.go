package events

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// mailServer speaks SMTP on loopback, with STARTTLS unless secure is nil, and stops answering at the command hangsAt.
// If that is "smtps", it speaks TLS from the start. The channel gets each mail, each attempt to log in, and "hangs".
// It takes one connection, and knows no address with "gone" in it.
func mailServer(t *testing.T, secure *tls.Config, hangsAt string) (address string, received <-chan string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mails := make(chan string, 10)
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		nc, err := l.Accept()
		if err != nil {
			return
		}
		if hangsAt == "smtps" {
			nc, secure = tls.Server(nc, secure), nil
		}
		c := textproto.NewConn(nc)
		defer c.Close()
		for line := "connect"; err == nil; line, err = c.ReadLine() {
			switch verb, _, _ := strings.Cut(line, " "); verb {
			case hangsAt:
				mails <- "hangs"
				io.Copy(io.Discard, nc)
			case "connect":
				c.PrintfLine("220 here")
			case "EHLO":
				if c.PrintfLine("250-here"); secure != nil {
					c.PrintfLine("250-STARTTLS")
				}
				c.PrintfLine("250 AUTH PLAIN")
			case "STARTTLS":
				c.PrintfLine("220 begin")
				c = textproto.NewConn(tls.Server(nc, secure))
			case "MAIL", "RCPT":
				if strings.Contains(line, "gone") {
					c.PrintfLine("550 no such user")
				} else {
					c.PrintfLine("250 fine")
				}
			case "AUTH":
				mails <- line
				c.PrintfLine("235 welcome")
			case "DATA":
				c.PrintfLine("354 go on")
				text, _ := c.ReadDotBytes()
				mails <- string(text)
				c.PrintfLine("250 taken")
			case "QUIT":
				c.PrintfLine("221 bye")
			default:
				c.PrintfLine("250 fine")
			}
		}
	})
	return l.Addr().String(), mails
}

func TestMail(t *testing.T) {
	server, received := mailServer(t, nil, "")
	w := store.Webhook{URL: mgmt.MailURL(server, "", "", []string{"a@example.com", "b+c@example.com"})}
	err := sendMail(t.Context(), w, []store.Event{
		{Severity: "critical", Resolved: true, Message: "It is back."},
		{Severity: "warning", Message: "Brick /café\r\nBcc: x@example.com is offline."},
		{Severity: "notice", Message: "Rebuilding."}})
	if err != nil {
		t.Fatal(err)
	}
	m, err := mail.ReadMessage(strings.NewReader(<-received))
	if err != nil {
		t.Fatal(err)
	}
	subject, _ := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	if !strings.HasPrefix(subject, "gofs warning: Brick /café") || !strings.HasSuffix(subject, "(and 2 other events)") {
		t.Errorf("the subject is %q", subject)
	}
	if to, _ := m.Header.AddressList("To"); len(to) != 2 || to[1].Address != "b+c@example.com" ||
		m.Header.Get("Bcc") != "" {
		t.Errorf("the header is %q", m.Header)
	}
	text, _ := io.ReadAll(quotedprintable.NewReader(m.Body))
	for _, want := range []string{"resolved: It is back.", "notice: Rebuilding.", "gofs doctor"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

func TestRefusedRecipient(t *testing.T) {
	for to, mails := range map[string]int{"a@example.com gone@example.com": 1, "gone@example.com a@example.com": 1,
		"gone@example.com": 0} {
		server, received := mailServer(t, nil, "")
		w := store.Webhook{Name: "ops", URL: mgmt.MailURL(server, "", "", strings.Fields(to))}
		s := &scene{changed: make(chan struct{}), state: &store.State{Webhooks: map[string]store.Webhook{"ops": w}}}
		h := &History{pool: s}
		err := h.deliverSome(t.Context(), w, []store.Event{{ID: 1}})
		if w = s.State().Webhooks["ops"]; (err == nil) != (mails == 1) || len(received) != mails ||
			w.Sent != uint64(mails) || !strings.Contains(w.Error, "gone@example.com") {
			t.Errorf("%s: %v, %d mails, %+v", to, err, len(received), w)
		}

		server, received = mailServer(t, nil, "")
		w.URL = mgmt.MailURL(server, "", "", []string{"a@example.com"})
		s.state.Webhooks["ops"] = w
		if err := h.testWebhook(t.Context(), &mgmt.NameReq{Name: "ops"}); err != nil {
			t.Fatal(err)
		} else if text := <-received; strings.Contains(text, "webhook") || s.State().Webhooks["ops"].Error != "" {
			t.Errorf("after a test: %+v\n%s", s.State().Webhooks["ops"], text)
		}
	}
}

func TestMailServerWithoutEncryption(t *testing.T) {
	server, _ := mailServer(t, nil, "")
	w := store.Webhook{URL: mgmt.MailURL(server, "me", "", []string{"a@example.com"}), Token: "sesame"}
	err := sendMail(t.Context(), w, []store.Event{{}})
	if err == nil || !strings.Contains(err.Error(), "so the password is not sent") {
		t.Error(err)
	}
}

func TestMailServerThatHangs(t *testing.T) {
	for _, at := range []string{"connect", "EHLO", "RCPT", "DATA", "QUIT"} {
		server, received := mailServer(t, nil, at)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			for <-received != "hangs" {
			}
			cancel()
		}()
		w := store.Webhook{URL: mgmt.MailURL(server, "", "", []string{"a@example.com"})}
		if err := sendMail(ctx, w, []store.Event{{}}); (err == nil) != (at == "QUIT") {
			t.Errorf("at %s: %v", at, err)
		}
	}
}

// A password goes only to a server that has proved its name. Mail without one goes in any case.
func TestMailPassword(t *testing.T) {
	known := httptest.NewTLSServer(nil) // for its certificate, which names 127.0.0.1 but not localhost
	known.Close()
	authority := filepath.Join(t.TempDir(), "ca.pem")
	os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: known.Certificate().Raw}), 0o600)
	t.Setenv("SSL_CERT_FILE", authority)
	secure := &tls.Config{Certificates: known.TLS.Certificates}
	for _, c := range []struct {
		secure     *tls.Config
		host, user string
		received   int
	}{{secure, "127.0.0.1", "me@example.com", 2}, {secure, "localhost", "me", 0}, {nil, "127.0.0.1", "me", 0},
		{secure, "localhost", "", 1}} {
		server, received := mailServer(t, c.secure, "")
		server = strings.Replace(server, "127.0.0.1", c.host, 1)
		w := store.Webhook{URL: mgmt.MailURL(server, c.user, "", []string{"a@example.com"}), Token: "sesame"}
		if err := sendMail(t.Context(), w, []store.Event{{}}); (err == nil) != (c.received > 0) ||
			len(received) != c.received {
			t.Errorf("%s as %q: got %v, and the server has received %d things", c.host, c.user, err, len(received))
		}
	}
	for host, want := range map[string]int{"127.0.0.1": 2, "localhost": 0} {
		server, received := mailServer(t, secure, "smtps")
		_, port, _ := net.SplitHostPort(server)
		w := store.Webhook{URL: "SMTPS://me@" + host + ":" + port + "?to=a@example.com", Token: "sesame"}
		if err := sendMail(t.Context(), w, []store.Event{{}}); !w.IsMail() || len(received) != want {
			t.Errorf("smtps to %s: got %v, and the server has received %d things", host, err, len(received))
		}
	}
}

func TestBadMailSettings(t *testing.T) {
	one := []string{"a@example.com"}
	for says, c := range map[string][2]string{
		"not an e-mail address": {mgmt.MailURL("mx", "", "", []string{"admin"}), ""},
		"the sender":            {mgmt.MailURL("mx", "", "gofs", one), ""},
		"no address":            {"smtp://mx", ""},
		"both a user and":       {mgmt.MailURL("mx", "me", "", one), ""},
		"does not belong":       {"smtp://me:sesame@mx?to=a@example.com", ""},
		"is not valid":          {mgmt.MailURL("mx:99999", "", "", one), ""},
	} {
		if err := checkMail(c[0], c[1]); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want %q", c[0], err, says)
		}
	}
}
