package main

import (
	"os"
	"path/filepath"
	"strings"
)

// store writes to a file, and returns once the text and the file's name would survive a power cut.
func store(path string, flag int, text string) {
	file, err := os.OpenFile(path, flag|os.O_CREATE|os.O_WRONLY, 0o644)
	must(err)
	defer file.Close()
	_, err = file.WriteString(text)
	must(err)
	must(file.Sync())
	folder, err := os.Open(filepath.Dir(path))
	must(err)
	defer folder.Close()
	must(folder.Sync())
}

// contents returns the texts of a folder's files, with spaces between them.
func contents(folder string) (string, error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return "", err
	}
	var texts []string
	for _, entry := range entries {
		text, err := os.ReadFile(filepath.Join(folder, entry.Name()))
		if err != nil {
			return "", err
		}
		texts = append(texts, string(text))
	}
	return strings.Join(texts, " "), nil
}
