package baton_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"sync"

	"baton.example/baton"
)

// exampleEndpoint starts the server that the examples share, because batontest needs a test. The server exits with this
// process.
var exampleEndpoint = sync.OnceValue(func() (endpoint string) {
	command := exec.Command(cmp.Or(os.Getenv("BATON_BATOND"), "batond"), "--dev")
	stdout, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err == nil {
		_, err = fmt.Fscanln(stdout, &endpoint)
	}
	if err != nil {
		panic(fmt.Errorf("cannot start batond for the examples: %w", err))
	}
	return endpoint
})

func connect() *baton.Client {
	client, err := baton.New(baton.Options{Endpoints: []string{exampleEndpoint()}, IgnoreEnvironment: true})
	if err != nil {
		panic(err)
	}
	return client
}
