// Package jobs tests schedule.Run in fake time.
package jobs
