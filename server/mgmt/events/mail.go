package events

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// An address for e-mail is a webhook with a URL from mgmt.MailURL, so it is queued, retried and reported in the same
// way. One failure causes several events, and one mail takes all that are pending.

const (
	// mailTimeout bounds a whole conversation. Servers delay their greeting on purpose, to put spammers off.
	mailTimeout = 30 * time.Second
	// mostPerMail bounds the events in one mail.
	mostPerMail = 100
)

// errSomeRefused begins the error of a mail that the other recipients have got, and that must not be sent again.
var errSomeRefused = errors.New("the mail went to only some of the addresses")

// newMail returns an empty mail with the sender and the recipients of a URL.
func newMail(u *url.URL) (*mail.Msg, error) {
	m, to := mail.NewMsg(), u.Query()["to"]
	if len(to) == 0 {
		return nil, errors.New("no address is named; give one such as admin@example.com")
	}
	for _, address := range to {
		if m.AddTo(address) != nil {
			return nil, fmt.Errorf("%.100q is not an e-mail address; give one such as admin@example.com", address)
		}
	}
	// Mail servers refuse a sender whose domain they do not know, and the recipient's is sure to exist.
	if from := cmp.Or(u.Query().Get("from"), to[0]); m.From(from) != nil {
		return nil, fmt.Errorf("the sender %.100q is not an e-mail address; give one such as gofs@example.com", from)
	}
	return m, nil
}

// checkMail refuses what could never be sent.
func checkMail(text, password string) error {
	u, err := url.Parse(text)
	if err != nil {
		return errors.New("the mail server is not valid; use HOST or HOST:PORT")
	} else if _, has := u.User.Password(); has {
		return errors.New("the password does not belong in the URL; give it as the token")
	} else if (u.User.Username() == "") != (password == "") {
		return errors.New("a login to the mail server takes both a user and a password")
	} else if _, err := newMailClient(u, password); err != nil {
		return fmt.Errorf("the mail server is not valid: %v", err)
	}
	_, err = newMail(u)
	return err
}

// newMailClient sends a password only to a server whose certificate is right. Without one it encrypts where it can, as
// mail servers do among themselves, since a relay on the local network seldom has a certificate that anyone trusts.
func newMailClient(u *url.URL, password string) (*mail.Client, error) {
	port, options := 25, []mail.Option{mail.WithTimeout(mailTimeout)}
	if user := u.User.Username(); user != "" {
		port, options = 587, append(options, mail.WithTLSPolicy(mail.TLSMandatory),
			mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(user), mail.WithPassword(password))
	} else {
		options = append(options, mail.WithTLSPolicy(mail.TLSOpportunistic),
			mail.WithTLSConfig(&tls.Config{ServerName: u.Hostname(), InsecureSkipVerify: true}))
	}
	if u.Scheme == "smtps" { // dialUntil has encrypted the connection, so it needs no STARTTLS
		port, options = 465, append(options, mail.WithTLSPolicy(mail.TLSOpportunistic))
	}
	if u.Port() != "" {
		port, _ = strconv.Atoi(u.Port()) // WithPort refuses what is not a port
	}
	host := u.Hostname()
	if strings.Contains(host, ":") { // the library appends the port to it
		host = "[" + host + "]"
	}
	return mail.NewClient(host, append(options, mail.WithPort(port))...)
}

// sendMail sends events once. It returns when ctx ends or the time is up, even if the server has stopped answering.
func sendMail(ctx context.Context, w store.Webhook, events []store.Event) error {
	u, err := url.Parse(w.URL)
	if err != nil {
		return errors.New("the URL is not valid")
	}
	m, err := newMail(u)
	if err != nil {
		return err
	}
	client, err := newMailClient(u, w.Token)
	if err != nil {
		return err
	}
	compose(m, events)
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, mailTimeout)
	defer cancel()
	if err = mail.WithDialContextFunc(dialUntil(limited, u, w.Token))(client); err == nil {
		err = converse(limited, client, m, senders(u))
	}
	switch {
	case err == nil || errors.Is(err, errSomeRefused):
		return err
	case strings.Contains(err.Error(), "does not support STARTTLS"): // the library has no value for this error
		return fmt.Errorf("%s offers no encryption (STARTTLS), so the password is not sent; use its port 587 or 465, "+
			"or leave out the user and the password", serverOf(w.URL))
	case time.Since(began) >= mailTimeout:
		return fmt.Errorf("%s did not answer within %v", serverOf(w.URL), mailTimeout)
	}
	return fmt.Errorf("cannot send mail through %s: %.200v", serverOf(w.URL), err)
}

// senders returns whom a mail may come from, in the order of preference. A server that no longer knows the first
// recipient may refuse it as the sender too.
func senders(u *url.URL) []string {
	if from := u.Query().Get("from"); from != "" {
		return []string{from}
	}
	return u.Query()["to"]
}

// converse sends a mail to those recipients that the server takes. The library's Send would send it to all or none.
func converse(ctx context.Context, client *mail.Client, m *mail.Msg, senders []string) error {
	c, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return err
	}
	defer client.CloseWithSMTPClient(c) // a failure to say goodbye must not send it again
	var first error
	for _, from := range senders {
		refused, err := address(c, m, from)
		if err == nil {
			if err = transmit(c, m); err == nil && refused != "" {
				return fmt.Errorf("%w: the server refused %.300s", errSomeRefused, refused)
			}
			return err
		} else if first = cmp.Or(first, err); c.Reset() != nil {
			break
		}
	}
	return first
}

// address names the sender and the recipients, and describes those that are refused. It fails if all are.
func address(c *smtp.Client, m *mail.Msg, from string) (refused string, err error) {
	if err = m.From(from); err == nil {
		from, err = m.GetSender(false)
	}
	if err != nil {
		return "", err
	} else if err := c.Mail(from); err != nil {
		return "", fmt.Errorf("sender %s: %w", from, err)
	}
	to, err := m.GetRecipients()
	if err != nil {
		return "", err
	}
	var refusals []string
	for _, one := range to {
		err := c.Rcpt(one)
		if answer, ok := errors.AsType[*textproto.Error](err); ok {
			refusals = append(refusals, fmt.Sprintf("%s (%d %.80q)", one, answer.Code, answer.Msg))
		} else if err != nil {
			return "", err
		}
	}
	if refused = strings.Join(refusals, ", "); len(refusals) == len(to) {
		return "", errors.New("it refused " + refused)
	}
	return refused, nil
}

func transmit(c *smtp.Client, m *mail.Msg) error {
	w, err := c.Data()
	if err != nil {
		return err
	} else if _, err := m.WriteTo(w); err != nil {
		return err
	}
	return w.Close()
}

// dialUntil makes connections that are closed when ctx ends. The library heeds a context only while it dials, and
// would wait for ever for a server that accepts a connection and then says nothing.
func dialUntil(ctx context.Context, u *url.URL, password string) mail.DialContextFunc {
	return func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		if u.Scheme == "smtps" {
			return tls.Client(conn, &tls.Config{ServerName: u.Hostname(), InsecureSkipVerify: password == ""}), nil
		}
		return conn, nil
	}
}

// compose puts the worst of the events into the subject, and all of them into the text.
func compose(m *mail.Msg, events []store.Event) {
	var text strings.Builder
	worst := describe(events[0])
	for _, stored := range events {
		e := describe(stored)
		if !e.Resolved && (worst.Resolved || e.Severity.Exceeds(worst.Severity)) {
			worst = e
		}
		fmt.Fprintf(&text, "%s  %s: %s\n", e.Time.Local().Format(time.DateTime+" MST"), e.Label(), e.Message)
	}
	subject := fmt.Sprintf("gofs %s: %.150s", worst.Label(), worst.Message)
	if len(events) > 1 {
		subject += " (and " + mgmt.FormatCount(len(events)-1, "other event", "other events") + ")"
	}
	host, _ := os.Hostname() // only to say which pool this is
	fmt.Fprintf(&text, "\nSent by %s. 'gofs doctor' there says what is wrong now, and what to do.\n", host)
	m.Subject(subject)
	m.SetBulk() // which keeps answering machines quiet
	m.SetBodyString(mail.TypeTextPlain, text.String())
}
