package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// The release's file has the version of the code and its kind, a `ReleaseKind` of projects.py.
var version, kind string
var pages atomic.Int32

// shop is the team's code.
func shop(command string) {
	release, err := os.ReadFile("/app/release")
	must(err)
	version, kind, _ = strings.Cut(string(release), " ")
	switch command {
	case "check":
		_, err := ask("tcp", "127.0.0.1:8000", "GET /up HTTP/1.0\r\n\r")
		must(err)
	case "migrate":
		migrate()
	case "serve":
		start("web")
		serve("tcp", ":8000", stopping, answer)
	case "start":
		start("web", migrate, func() { copyFolder("/app/public", os.Args[2]) })
		serve("tcp", ":8000", stopping, answer)
	case "work":
		start("worker")
		work()
	case "schedule":
		start("scheduler")
		<-stopping
		time.Sleep(seconds("LINGER_S"))
	}
}

// start runs the steps of a start script, and then loads the code.
func start(service string, steps ...func()) {
	report(service, version)
	for _, step := range steps {
		step()
	}
	delay := seconds("START_S")
	if kind == "slow" {
		delay += 5 * time.Second
	}
	if !pause(delay) {
		os.Exit(0)
	}
	if kind == "crash" || kind == service+"-crash" {
		must(errors.New("a module cannot be loaded"))
	}
	if kind == "hang" && service == "web" {
		<-stopping
		os.Exit(0)
	}
}

// migrate waits for the database only if the file has no health check that it could rely on.
func migrate() {
	for end := time.Now().Add(seconds("DATABASE_WAIT_S")); time.Now().Before(end); {
		if query("add migrations") == nil || !pause(300*time.Millisecond) {
			break
		}
	}
	if kind == "bad-migration" {
		time.Sleep(2 * time.Second)
		must(errors.New("the migration has failed"))
	}
	must(query("add schema-" + version))
}

// useSchema fails unless the database answers, and has been migrated for this code.
func useSchema() error {
	if os.Getenv("MIGRATES") == "" {
		return query("add schema")
	}
	return query("has schema-" + version)
}

// work finishes its job when it is asked to stop.
func work() {
	began, lifetime := time.Now(), seconds("RECYCLE_S")
	for pause(0) && (lifetime == 0 || time.Since(began) < lifetime) {
		job := track("take")
		if job == "" {
			continue
		}
		must(useSchema())
		time.Sleep(100 * time.Millisecond)
		// A long job lasts until its release ends, or beyond the default grace period.
		for strings.HasPrefix(job, "long") && track("is-releasing") == "yes" {
			if !pause(time.Second) {
				time.Sleep(13 * time.Second)
				break
			}
		}
		track("finish", job)
	}
}

func answer(connection net.Conn) {
	lines := bufio.NewScanner(connection)
	lines.Scan()
	request := strings.Fields(lines.Text())
	for lines.Scan() && lines.Text() != "" {
	}
	if len(request) < 2 {
		return
	}
	status := "200 OK"
	body, err := respond(request[0], request[1])
	if err != nil {
		fmt.Println(request, err)
		status, body = "500 Internal Server Error", fmt.Sprint("version ", version, ": ", err)
	}
	const format = "HTTP/1.1 %s\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s"
	fmt.Fprintf(connection, format, status, len(body), body)
}

func respond(method, path string) (string, error) {
	if path == "/up" {
		return "", nil
	}
	if err := useSchema(); err != nil || path == "/" {
		return version, err
	}
	switch kind {
	case "errors":
		return "", errors.New("a template is missing")
	case "slow":
		time.Sleep(500 * time.Millisecond)
	case "late-crash":
		if pages.Add(1) > 3 {
			must(errors.New("out of memory"))
		}
	}
	folder, name, _ := strings.Cut(path[1:], "/")
	uploads := os.Getenv("UPLOADS")
	switch {
	case method == "POST":
		if uploads != "" {
			write(uploads+"/"+name, name)
		}
		if err := query("add " + name); err != nil {
			return "", err
		}
		track("enqueue", name)
		return name, nil
	case folder == "orders":
		return name, query("has " + name)
	case folder == "uploads":
		content, err := os.ReadFile(uploads + "/" + name)
		return string(content), err
	case path == "/stored/rows":
		return submit("list")
	case path == "/stored/uploads":
		return contents(uploads)
	}
	return version, nil
}
