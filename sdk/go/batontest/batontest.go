// Package batontest starts a real Baton server or cluster for a test.
package batontest

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/internal/fixture"
)

const processTimeout = time.Minute

// callTimeout exceeds the timeouts of the server, which have better messages.
const callTimeout = 5 * time.Minute

// Server is a single-member cluster with temporary data.
type Server struct {
	// Endpoint is the server's client URL. A cluster's URLs are separated by commas, as in BATON_ENDPOINTS.
	Endpoint string
	// Client is a client with the default options.
	Client *baton.Client

	t      testing.TB
	stdout *bufio.Reader
	// control is the URL of the control API, which only a [Cluster] has.
	control string
}

// Start runs `batond --dev` with any further arguments, and stops it when the test ends. The binary is the value of
// BATON_BATOND, or else batond on the PATH. The test fails if there is none.
func Start(t testing.TB, arguments ...string) *Server {
	t.Helper()
	binary, err := exec.LookPath(cmp.Or(os.Getenv("BATON_BATOND"), "batond"))
	if err != nil {
		t.Fatalf("cannot find batond: %v; unpack it from a release's baton-*-linux-*.tar.gz "+
			"(see Baton's docs/install.md) into a directory on the PATH, "+
			"or run BATON_BATOND=/path/to/batond go test", err)
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "batond.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	command := exec.Command(binary, append([]string{"--dev"}, arguments...)...)
	command.Stderr = log
	stdout, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatalf("cannot start %s: %v", binary, err)
	}
	killLate := func() *time.Timer { return time.AfterFunc(processTimeout, func() { _ = command.Process.Kill() }) }
	t.Cleanup(func() {
		defer killLate().Stop()
		_ = command.Process.Signal(syscall.SIGTERM)
		_ = command.Wait()
	})

	watchdog := killLate()
	lines := bufio.NewReader(stdout)
	line, _ := lines.ReadString('\n')
	watchdog.Stop()
	if !strings.HasPrefix(line, "http") {
		output, _ := os.ReadFile(log.Name())
		t.Fatalf("%s did not start:\n%s", command, output)
	}
	s := &Server{Endpoint: strings.TrimSpace(line), t: t, stdout: lines}
	s.Client = s.NewClient(baton.Options{})
	return s
}

// NewClient returns another client. When the test ends, the client is closed, and the holds that
// the test has left are released. It connects to this server unless options has endpoints. It
// ignores the environment, whose credentials and certificates are meant for another cluster.
func (s *Server) NewClient(options baton.Options) *baton.Client {
	s.t.Helper()
	if len(options.Endpoints) == 0 {
		options.Endpoints = strings.Split(s.Endpoint, ",")
	}
	options.IgnoreEnvironment = true
	client, err := baton.New(options)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if s.control != "" {
			// A client that cannot reach a quorum would wait for its timeouts.
			_ = post(s.control+"/heal", object{}, &struct{}{})
		}
		fixture.ForgetBareHolds(client)
		_ = client.Close()
	})
	return client
}

// Revoke takes a hold away as an operator would, and reports whether it was still held. The holder learns of the loss
// shortly afterwards. Call Revoke from the test's goroutine.
func (s *Server) Revoke(hold *baton.Hold) bool {
	s.t.Helper()
	return s.revokeAt(s.Endpoint, hold)
}

func (s *Server) revokeAt(endpoint string, hold *baton.Hold) bool {
	s.t.Helper()
	var result struct{ Released bool }
	if err := post(endpoint+"/v1/release", object{hold.Kind(): hold.Name(), "fencing_token": hold.Token()}, &result); err != nil {
		s.t.Fatalf("cannot revoke the hold: %v", err)
	}
	return result.Released
}

type object = map[string]any

func post(url string, fields object, result any) error {
	body, _ := json.Marshal(fields)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: callTimeout}
	response, err := client.Post(url, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK || json.Unmarshal(text, result) != nil {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return nil
}
