package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"strings"
	"time"
)

const databaseSocket = "/tmp/.s.PGSQL.5432"

// execute runs "add ROW", "has ROW" or "list" on a file of rows.
func execute(path, statement string) string {
	verb, row, _ := strings.Cut(strings.TrimSpace(statement), " ")
	if verb == "add" {
		store(path, os.O_APPEND, "<"+row+">\n")
	}
	rows, _ := os.ReadFile(path)
	if verb == "list" {
		return strings.NewReplacer("<", "", ">\n", " ").Replace(string(rows))
	}
	return fmt.Sprint(strings.Contains(string(rows), "<"+row+">"))
}

// submit returns the answer of the project's database. Without one, it is "true".
func submit(statement string) (answer string, err error) {
	answer = "true"
	scheme, place, _ := strings.Cut(os.Getenv("DATABASE_URL"), "://")
	switch scheme {
	case "sqlite":
		answer = execute(place, statement)
	case "postgres":
		answer, err = ask("tcp", strings.TrimSuffix(place, "/shop"), statement)
	}
	return answer, err
}

// query returns nil if the project's database has the row after the statement.
func query(statement string) error {
	answer, err := submit(statement)
	if err == nil && answer != "true" {
		err = fmt.Errorf("the database denies %q", statement)
	}
	return err
}

// database refuses newer files, and creates or converts others behind a temporary local server.
func database() {
	version, folder := os.Getenv("PG_MAJOR"), os.Getenv("PGDATA")
	report("db", version)
	handle := func(connection net.Conn) {
		if statement, err := bufio.NewReader(connection).ReadString('\n'); err == nil {
			fmt.Fprintln(connection, execute(folder+"/rows", statement))
		}
	}
	format, _ := os.ReadFile(folder + "/PG_VERSION")
	if string(format) > version {
		must(fmt.Errorf("the files of version %s are too new for version %s", format, version))
	}
	os.Remove(databaseSocket)
	if string(format) != version {
		write(folder+"/PG_VERSION", version)
		converted := make(chan struct{})
		time.AfterFunc(2*time.Second, func() { close(converted) })
		serve("unix", databaseSocket, converted, handle)
		time.Sleep(500 * time.Millisecond)
	}
	go serve("unix", databaseSocket, stopping, handle)
	serve("tcp", ":5432", stopping, handle)
}

// backUp writes a file from time to time. As pg_dump, it has the version of the database's image.
func backUp() {
	version := os.Getenv("PG_MAJOR")
	if version == "" {
		version = "1"
	}
	report("backup", version)
	for write("/backups/latest", version); pause(5 * time.Second); {
		write("/backups/latest", fmt.Sprint(query("add backup")))
	}
}
