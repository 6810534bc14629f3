package tidemill

// # Former meanings
//
// The spec's former lists where state that an earlier release has trained means something other than today's. It is absent from the spec of
// a new job.
//
// The specs of releases up to 85f9f36 have an edition in rules instead, from 0 (absent) to 7. They are in snapshot manifests up to format
// 7, version manifests up to format 3, pipe records up to format 7, and job records without a format. One table (upgrade/editions.go) gives
// the former meanings of each edition.
//
// Every edition has utc_dates, with which a date is midnight in UTC and expressions ignore time.zone, and days_as_seconds, with which
// 20260301 is a Unix time. Without the latter, time.elapsed is true if the submit found that the time column counts seconds from an
// arbitrary start. In a job with a zone, time.instants is true if that column holds no dates or local times. Without it and utc_dates, a
// window of whole days has its tiles in local time.
//
// A look-up has digit_dates if it reads such numbers as dates, local_days if it counts whole days on the wall clock, and current if its
// statement ignores the table's times. An aggregate's zone applies to its value and condition. If the statement compares no times, the
// look-up has the columns that the submit chose, and an aggregate has an interval of 36,500 days.

// Former says where the stored state of a version, job or pipe means something other than that of a new one. The zero value is
// today's meaning. Only package internal/store/upgrade sets a field, when it reads a record of an earlier release. No job key does.
type Former struct {
	// Models.

	ZeroStart         bool `json:"zero_start,omitempty"`          // scores start at 0, and neither numbers nor labels are standardized
	NoTrees           bool `json:"no_trees,omitempty"`            // architecture auto has no trees
	NoQuantiles       bool `json:"no_quantiles,omitempty"`        // a regression has no distribution of its errors
	NoGroupIntervals  bool `json:"no_group_intervals,omitempty"`  // quantiles ignore the noise of a row's groups
	NoSecondAverages  bool `json:"no_second_averages,omitempty"`  // a category has only one label average
	NoNearbyWeeks     bool `json:"no_nearby_weeks,omitempty"`     // a week or month does not resemble its neighbours
	NoLaggedAverages  bool `json:"no_lagged_averages,omitempty"`  // a classifier's label averages ignore the label delay
	OneSeriesScale    bool `json:"one_series_scale,omitempty"`    // all series share one scale and a constant baseline
	NoNearSteps       bool `json:"no_near_steps,omitempty"`       // a forecast uses no label that is newer than its horizon
	BasketsInHistory  bool `json:"baskets_in_history,omitempty"`  // a recommender's history has the other events of the same time
	WholeTensorBlocks bool `json:"whole_tensor_blocks,omitempty"` // every dense tensor is stored in blocks of BlockSize
	// AnomalyState is the format of a detector's state, or 0 for the newest one.
	AnomalyState int `json:"anomaly_state,omitempty"`

	// Inputs.

	RawAccents      bool `json:"raw_accents,omitempty"`       // precomposed and combining accents give different ids
	EmptyIsCategory bool `json:"empty_is_category,omitempty"` // a feature tells an empty text from a missing one
	EmptyIsText     bool `json:"empty_is_text,omitempty"`     // so do expressions, windows, ids and the keys of label joins
	NoLocalTimes    bool `json:"no_local_times,omitempty"`    // time.zone applies only to columns that are marked as local
	UTCDates        bool `json:"utc_dates,omitempty"`         // a date begins at midnight in UTC, whatever time.zone says
	DaysAsSeconds   bool `json:"days_as_seconds,omitempty"`   // a time such as 20260301 is a number of seconds
	CutTracebacks   bool `json:"cut_tracebacks,omitempty"`    // LOG_TEMPLATE cuts off the exception of a long traceback
	LooseModelFiles bool `json:"loose_model_files,omitempty"` // see foreign.Model.AsReadByOldReleases
	ListsAsSets     bool `json:"lists_as_sets,omitempty"`     // a list that a graph reads loses its repeats, and has no empty positions

	// Windows.

	InexactDelay        bool `json:"inexact_delay,omitempty"`         // a window over the label omits a label that is exactly one delay old
	VisibleTies         bool `json:"visible_ties,omitempty"`          // it holds the labels of rows with the current row's key and time
	VisibleLabelSources bool `json:"visible_label_sources,omitempty"` // a window over a source of the label holds the row's own value
	WholeSums           bool `json:"whole_sums,omitempty"`            // summed values are rounded to 2⁻¹⁶; only the spec of a snapshot has it
	RoundedSums         bool `json:"rounded_sums,omitempty"`          // sums and means keep 48 bits per tile, even if an expression reads them
	LagByPosition       bool `json:"lag_by_position,omitempty"`       // lag and since go by the position in the log, not by event time
	OnlyLaterRepeats    bool `json:"only_later_repeats,omitempty"`    // dedup misses a repeat whose time is before that of its original

	// RetainByCount keeps a job's versions and snapshots by their number alone, whatever their size.
	RetainByCount bool `json:"retain_by_count,omitempty"`
}
