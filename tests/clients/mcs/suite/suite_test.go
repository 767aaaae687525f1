// Package suite_test runs the conformance suite of the Multi-Cluster Services API.
package suite_test

import (
	"testing"

	"sigs.k8s.io/mcs-api/conformance"
)

func TestConformance(t *testing.T) {
	conformance.TestConformance(t)
}
