package node

import (
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
)

// # Permissions between nodes
//
// Rights to single topics and jobs are in the certificate too, so nodes share no file of users.
//
// Only trainers forward commands. Otherwise worker nodes would need the right to give them.
//
// TLS sessions are not resumed, since they would keep trusting a removed CA.
//
// Rejected:
//   - Tokens or passwords between nodes with certificates. They are a second secret to distribute and rotate.
//   - A NATS account per role. Streams would have to be exported between accounts, and requests would still reach the shared JetStream.
//   - Rights by topic as NATS subjects. A client that may create a stream can make it mirror any other, and replies on _INBOX.> carry every
//     topic's rows. Limited producers go through a node instead.
//   - One lasting secret per cluster. A program that takes the port of a stopped node would collect it. A restored or empty directory could
//     not gossip with the running nodes.
//   - Unix sockets. Addresses in flags, job files and programs are HOST:PORT.

// callAuditClass classifies a call, and so determines how it is audited. Refused calls are always logged.
type callAuditClass int

const (
	changes   callAuditClass = iota + 1 // the call changes jobs, models or topics; every call is logged
	appends                             // the call appends rows; it is logged once a minute per caller and topic
	readOnly                            // the call changes nothing, and fails early if the stream or the store is down; it is not logged
	internode                           // training or serving traffic between nodes; it is not logged
)

// callPolicy describes one call: a gRPC method or an HTTP route.
type callPolicy struct {
	effect callAuditClass
	// verb is the method's name in the audit log. If it is empty, the log uses the entry's key.
	verb string
	// roles lists the roles that may make the call on any job, model or topic.
	roles []string
	// need checks the rights of a caller that has none of the allowed roles. If it is nil, no right allows the call.
	need rightsCheck
}

// Prefixes of the keys of callTable.
const (
	storeAPI   = "/tidemill.store.v1.Store/"
	psAPI      = "/tidemill.ps.v1.PS/"
	trainerAPI = "/tidemill.trainer.v1.Trainer/"
	jobsAPI    = "/tidemill.trainer.v1.Jobs/"
	judgeAPI   = "/tidemill.judge.v1.Judge/"
	historyAPI = "/tidemill.history.v1.History/"
	topicsAPI  = "/tidemill.topics.v1.Topics/"
	routeKey   = "http "
)

// Sets of roles that several calls share.
var (
	admins    = []string{rpc.RoleAdmin}
	operators = []string{rpc.RoleAdmin, RoleTrainer} // includes role trainer, because trainers forward calls to the leader
	workers   = []string{RoleWorker}
	trainers  = []string{RoleTrainer}
	// visitors are the certificate roles that may open the web page. With --open-predictions, every route that is open
	// to these roles is open to all clients.
	visitors = []string{RoleTrainer, rpc.RoleClient, rpc.RoleAdmin}
)

// callTable is the table from which authorization and the audit log are derived. A call without an entry is refused, and
// TestEveryCallHasAnEntry fails on it. The prediction protocols declare their calls together with their handlers (serving.Protocol).
var callTable = map[string]callPolicy{
	// mayWriteBlob further restricts Put and Delete by the blob's name.
	storeAPI + "Put": {internode, "", []string{RolePS, RoleTrainer, RoleStream}, nil},
	// mayReadBlob further restricts Get by the blob's name.
	storeAPI + "Get":    {internode, "", []string{RolePS, RoleTrainer, RoleServing, RoleWorker, RoleStream, rpc.RoleAdmin}, nil},
	storeAPI + "List":   {internode, "", []string{RolePS, RoleTrainer, RoleServing, RoleStream, rpc.RoleAdmin}, nil},
	storeAPI + "Stat":   {internode, "", []string{RolePS, RoleTrainer, RoleServing, RoleStream, rpc.RoleAdmin}, nil},
	storeAPI + "Delete": {internode, "", []string{RoleTrainer, RoleStream}, nil},

	psAPI + "Pull":      {internode, "", workers, nil},
	psAPI + "Push":      {internode, "", workers, nil},
	psAPI + "Exchange":  {internode, "", workers, nil},
	psAPI + "PullParts": {internode, "", workers, nil},
	psAPI + "PushParts": {internode, "", workers, nil},
	psAPI + "Fence":     {internode, "", workers, nil},
	psAPI + "Snapshot":  {internode, "", trainers, nil},
	psAPI + "Changes":   {internode, "", trainers, nil},
	psAPI + "Status":    {internode, "", trainers, nil},
	psAPI + "Adopt":     {internode, "", trainers, nil},
	psAPI + "Copy":      {internode, "", []string{RolePS}, nil},

	trainerAPI + "Link": {internode, "", workers, nil},

	jobsAPI + "Submit":          {changes, control.VerbSubmit, operators, maySubmit},
	jobsAPI + "Import":          {changes, control.VerbImport, operators, mayImport},
	jobsAPI + "Upload":          {changes, control.VerbUpload, operators, requireAnyManageRight},
	jobsAPI + "Pause":           {changes, control.VerbPause, operators, requireJobRight(rights.Manage)},
	jobsAPI + "Resume":          {changes, control.VerbResume, operators, requireJobRight(rights.Manage)},
	jobsAPI + "Stop":            {changes, control.VerbFinish, operators, requireJobRight(rights.Manage)},
	jobsAPI + "Replay":          {changes, control.VerbReplayDead, operators, requireJobRight(rights.Manage)},
	jobsAPI + "Savepoint":       {changes, control.VerbSavepoint, operators, requireJobRight(rights.Manage)},
	jobsAPI + "DeleteSavepoint": {changes, control.VerbDeleteSavepoint, operators, requireJobRight(rights.Manage)},
	jobsAPI + "Delete":          {changes, control.VerbDelete, operators, requireRight(rights.Manage, nameGetter.GetName)},
	jobsAPI + "PreviewImport":   {readOnly, "", operators, mayPreviewImport},
	jobsAPI + "Needs":           {readOnly, "", operators, requireAnyManageRight},
	jobsAPI + "List":            {readOnly, "", operators, allowEveryCall},
	jobsAPI + "Get":             {readOnly, "", operators, requireJobRight(rights.View)},
	jobsAPI + "Watch":           {readOnly, "", operators, requireJobRight(rights.View)},
	jobsAPI + "Spec":            {readOnly, "", operators, requireJobRight(rights.View)},
	jobsAPI + "Events":          {readOnly, "", operators, requireJobRight(rights.View)},
	jobsAPI + "Savepoints":      {readOnly, "", operators, requireJobRight(rights.View)},
	jobsAPI + "Incidents":       {readOnly, "", operators, nil},
	jobsAPI + "Members":         {readOnly, "", operators, nil},

	judgeAPI + "Promote":  {changes, judge.VerbPromote, operators, requireModelRight(rights.Manage)},
	judgeAPI + "Rollback": {changes, judge.VerbRollback, operators, requireModelRight(rights.Manage)},
	judgeAPI + "Label":    {changes, judge.VerbLabel, operators, requireModelRight(rights.Manage)},
	judgeAPI + "Versions": {readOnly, "", operators, requireModelRight(rights.View)},
	judgeAPI + "Explain":  {readOnly, "", operators, requireModelRight(rights.View)},
	judgeAPI + "Watch":    {readOnly, "", operators, requireModelRight(rights.View)},
	judgeAPI + "Follow":   {internode, "", []string{RoleServing}, nil},

	historyAPI + "Judged":  {readOnly, "", operators, requireModelRight(rights.View)},
	historyAPI + "Learned": {readOnly, "", operators, requireJobRight(rights.View)},
	historyAPI + "Matters": {readOnly, "", operators, requireModelRight(rights.View)},
	historyAPI + "Curves":  {readOnly, "", operators, requireModelRight(rights.View)},
	historyAPI + "Rivals":  {readOnly, "", operators, requireModelRight(rights.View)},

	topicsAPI + "Create":    {changes, "create-topic", admins, requireTopicRight(rights.Produce)},
	topicsAPI + "Evolve":    {changes, "evolve-topic", admins, requireTopicRight(rights.Produce)},
	topicsAPI + "Delete":    {changes, "delete-topic", operators, requireTopicRight(rights.Delete)},
	topicsAPI + "Configure": {changes, "configure-topic", operators, nil},
	topicsAPI + "Append":    {appends, "produce", admins, requireTopicRight(rights.Produce)},
	topicsAPI + "Produce":   {appends, "produce", admins, rightsCheckForMessage(mayProduce)},
	topicsAPI + "List":      {readOnly, "", admins, allowEveryCall},
	topicsAPI + "Describe":  {readOnly, "", operators, rightsCheckForMessage(func(s rights.Set, m requestWithTopicName) error { return mayDescribeTopic(s, m.GetTopic()) })},
	topicsAPI + "Refusals":  {readOnly, "", admins, nil},
	topicsAPI + "LastKey":   {readOnly, "", admins, requireTopicRight(rights.Produce)},

	routeKey + appendRoute: {effect: appends, verb: "produce", roles: admins}, // mayAppend authorizes this route

	routeKey + profileRoute: {effect: readOnly, roles: admins}, // mayProfile authorizes this route

	// With an access file, a route that is not public requires the "watch" right instead of a role. If the route has a
	// {model}, the right must cover that model.
	routeKey + healthRoute:                  {effect: readOnly, roles: []string{rpc.Anyone}},
	routeKey + metricsRoute:                 {effect: readOnly, roles: rpc.Roles()},
	routeKey + "/{$}":                       {effect: readOnly, roles: visitors},
	routeKey + "/page/":                     {effect: readOnly, roles: visitors},
	routeKey + signInRoute:                  {effect: readOnly, roles: visitors},
	routeKey + "/page/state":                {effect: readOnly, roles: visitors},
	routeKey + "/page/versions/{model...}":  {effect: readOnly, roles: operators},
	routeKey + "/page/charts/{model...}":    {effect: readOnly, roles: operators},
	routeKey + "/page/matters/{model...}":   {effect: readOnly, roles: operators},
	routeKey + "/page/curves/{model...}":    {effect: readOnly, roles: operators},
	routeKey + "/page/series/{model...}":    {effect: readOnly, roles: operators},
	routeKey + "/page/incidents/{model...}": {effect: readOnly, roles: operators},
	routeKey + "/page/drift/{model...}":     {effect: readOnly, roles: operators},
	routeKey + "/page/settings/{model...}":  {effect: readOnly, roles: operators},
}
