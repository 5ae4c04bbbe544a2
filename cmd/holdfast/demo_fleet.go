package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
)

// order is an instruction to a pod, sent as a line of JSON on its stdin.
type order struct {
	Do string `json:"do"`
}

// Events that the fleet itself reports.
const (
	podExited = "exited"
	podFailed = "failed"
)

// fleet is the set of pods. Each is a child process that runs this program.
type fleet struct {
	pods   []*pod
	events chan event
	quit   context.CancelFunc
	wg     sync.WaitGroup // one goroutine per pod, which reads its events and waits for it to exit
}

type pod struct {
	number int
	cmd    *exec.Cmd
	orders io.WriteCloser
}

// launch starts the pods. It passes the URL in the environment, where other users can't read it.
func launch(ctx context.Context, p *program, url, prefix string) (*fleet, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this executable to start the pods: %w", err)
	}
	ctx, quit := context.WithCancel(ctx)
	f := &fleet{events: make(chan event), quit: quit}
	for n := 1; n <= demoPods; n++ {
		cmd := exec.CommandContext(ctx, self, "demo-pod", prefix, strconv.Itoa(n))
		cmd.Env = p.env.with(map[string]string{urlVariable: url})
		cmd.Stderr = p.stderr
		// Ctrl-C stops the demo, which then stops the pods. If the demo is killed, they exit at EOF on stdin.
		cmd.SysProcAttr = ownGroup()
		if err := f.add(ctx, n, cmd); err != nil {
			f.stop()
			return nil, fmt.Errorf("start pod %d: %w", n, err)
		}
	}
	return f, nil
}

func (f *fleet) add(ctx context.Context, n int, cmd *exec.Cmd) error {
	orders, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	reports, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	f.pods = append(f.pods, &pod{n, cmd, orders})
	f.wg.Go(func() { f.listen(ctx, n, cmd, reports) })
	return nil
}

// listen forwards a pod's events, and then reports its exit.
func (f *fleet) listen(ctx context.Context, n int, cmd *exec.Cmd, reports io.Reader) {
	lines := bufio.NewScanner(reports)
	for lines.Scan() {
		e := event{}
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			e = event{Event: podFailed, Text: fmt.Sprintf("said something strange: %q", lines.Text())}
		}
		e.Pod = n
		f.forward(ctx, e)
	}
	_ = cmd.Wait() // the result is in ProcessState
	f.forward(ctx, event{Pod: n, Event: podExited, Text: "its process has ended: " + cmd.ProcessState.String()})
}

func (f *fleet) forward(ctx context.Context, e event) {
	select {
	case f.events <- e:
	case <-ctx.Done(): // no receiver remains
	}
}

// order sends an order to the given pods. It ignores write errors, because listen reports a pod's exit.
func (f *fleet) order(do string, numbers ...int) {
	for _, p := range f.pods {
		if slices.Contains(numbers, p.number) {
			_ = json.NewEncoder(p.orders).Encode(order{do})
		}
	}
}

// kill sends SIGKILL to a pod.
func (f *fleet) kill(number int) error { return f.pods[number-1].cmd.Process.Kill() }

// closeStdin makes the pods exit normally.
func (f *fleet) closeStdin() {
	for _, p := range f.pods {
		_ = p.orders.Close() // fails if the pod has exited
	}
}

// stop kills the remaining pods and waits for them to exit.
func (f *fleet) stop() {
	f.quit()
	f.wg.Wait()
}
