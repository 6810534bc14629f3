package bench

import (
	"reflect"
	"strings"
	"testing"
)

func TestCasesHaveTheirHighestScore(t *testing.T) {
	table := textTable{header: strings.Fields("ts ip label case prediction tail alert")}
	for _, row := range []string{"x,-1,-1,9,0,true", "a,1,1,1,1,false", "a,1,1,2,0.001,true", ",0,2,3,0.01,true", ",0,2,0,1,false", ",0,3,0,1,false", "b,0,3,0,1,false"} {
		table.rows = append(table.rows, strings.Split("2026-01-01T00:00:00Z,"+row, ","))
	}
	rankings, err := labelledLogConfig{KeyColumn: "ip"}.rankings(table)
	if err != nil {
		t.Fatal(err)
	}
	cases := caseSet{}
	if err := cases.add(table, rankings); err != nil {
		t.Fatal(err)
	}
	var got LabelledLogResult
	want := LabelledLogResult{
		Incidents: 1, IncidentsFound: 1, FalsePositiveCases: 1, FalseAlertsPer1000Rows: 250,
		AveragePrecision: map[string]float64{ByTail: 1, ByPrediction: 0.5, CountPerKey: 1},
	}
	if err := cases.summarize(&got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, error %v", got, err)
	}
}
