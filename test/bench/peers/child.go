package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
)

// inChild runs this program again, with the job in the given environment variable, and returns its result.
func inChild[R any](ctx context.Context, variable string, job interface{ do() (R, error) }) (result R, err error) {
	self, err := os.Executable()
	if err != nil {
		return result, err
	}
	text, err := json.Marshal(job)
	if err != nil {
		return result, err
	}
	cmd := exec.CommandContext(ctx, self)
	cmd.Env = append(os.Environ(), variable+"="+string(text))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return result, err
	}
	err = json.Unmarshal(out, &result)
	return result, err
}

// exitIfChild does the job and exits if inChild started this process.
func exitIfChild() {
	if text := os.Getenv(jobEnv); text != "" {
		exit(work(text, &job{}))
	}
	if text := os.Getenv(loadJobEnv); text != "" {
		exit(work(text, &loadJob{}))
	}
	if text := os.Getenv(namesJobEnv); text != "" {
		exit(work(text, &namesJob{}))
	}
	if text := os.Getenv(replayJobEnv); text != "" {
		exit(work(text, &replayJob{}))
	}
	if text := os.Getenv(fleetJobEnv); text != "" {
		exit(work(text, &fleetJob{}))
	}
}

// work decodes text into job, does it and prints the result.
func work[R any](text string, job interface{ do() (R, error) }) error {
	if err := json.Unmarshal([]byte(text), job); err != nil {
		return err
	}
	result, err := job.do()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}
