// The program of every container in the suite `shapes`, apart from nginx. The name under which it
// is started selects what it does. It reports to the tracker (tracker.py), which is outside the
// cluster and also stands in for a hosted queue.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// stopping is closed on the first signal that asks the program to stop.
var stopping = make(chan struct{})

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() { <-signals; close(stopping) }()
	switch filepath.Base(os.Args[0]) {
	case "shop":
		shop(os.Args[1])
	case "postgres":
		database()
	case "pg_isready":
		_, err := ask("unix", databaseSocket, "has nothing")
		must(err)
	case "cp":
		copyFolder(os.Args[2], os.Args[3])
	case "certbot":
		write("/var/www/certbot/.well-known/acme-challenge/token", "challenge")
		report("certbot", "1")
		<-stopping
	default:
		backUp()
	}
}

func must(err error) {
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func write(path, text string) {
	must(os.MkdirAll(filepath.Dir(path), 0o755))
	store(path, os.O_TRUNC, text)
}

// copyFolder replaces each file in one step, so that no visitor gets half of one.
func copyFolder(source, target string) {
	must(filepath.WalkDir(source, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		name, _ := filepath.Rel(source, path)
		text, err := os.ReadFile(path)
		must(err)
		temporary := filepath.Join(target, fmt.Sprint(name, time.Now().UnixNano()))
		write(temporary, string(text))
		return os.Rename(temporary, filepath.Join(target, name))
	}))
}

func seconds(variable string) time.Duration {
	count, _ := strconv.Atoi(os.Getenv(variable))
	return time.Duration(count) * time.Second
}

// pause sleeps, and returns false as soon as the program is asked to stop.
func pause(duration time.Duration) bool {
	select {
	case <-stopping:
		return false
	default:
	}
	select {
	case <-stopping:
		return false
	case <-time.After(duration):
		return true
	}
}

// ask sends one line on a new connection, and returns the line that answers it.
func ask(network, address, line string) (string, error) {
	connection, err := net.Dial(network, address)
	if err != nil {
		return "", err
	}
	defer connection.Close()
	fmt.Fprintln(connection, line)
	answer, err := bufio.NewReader(connection).ReadString('\n')
	return strings.TrimSpace(answer), err
}

func track(words ...string) string {
	answer, err := ask("tcp", os.Getenv("TRACKER"), strings.Join(words, " "))
	must(err)
	return answer
}

// report registers the process with the tracker, and answers its pings until the process ends.
func report(service, version string) {
	connection, err := net.Dial("tcp", os.Getenv("TRACKER"))
	must(err)
	fmt.Fprintln(connection, "start", service, version)
	lines := bufio.NewScanner(connection)
	lines.Scan()
	go func() {
		for lines.Scan() {
			fmt.Fprintln(connection, "pong")
		}
	}()
}

// serve handles connections until `end` is closed, and then finishes the open ones.
func serve(network, address string, end <-chan struct{}, handle func(net.Conn)) {
	listener, err := net.Listen(network, address)
	must(err)
	go func() { <-end; listener.Close() }()
	var open sync.WaitGroup
	for {
		connection, err := listener.Accept()
		if err != nil {
			break
		}
		open.Add(1)
		go func() { defer open.Done(); defer connection.Close(); handle(connection) }()
	}
	open.Wait()
}
