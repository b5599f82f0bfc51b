/**
 * The limits of the system, in one place, and checked against one another at load. Only what a single file needs stands
 * there, such as how much an answer to an agent shows (src/api/mcp/). Sizes are bytes, durations are ms, unless the name
 * says otherwise. docs/limits.md shows the first sentence of each comment in `shownLimits`.
 */
import { KiB, MiB } from './units.ts';

export const limits = {
  /** Length of one tick, the unit of the heartbeats and election timeouts below (rule G1). */
  tickMs: 50,
  /** The leader sends a heartbeat to every other node this often, in ticks. */
  heartbeatTicks: 1,
  /** A follower that hears no leader starts an election after this many ticks at the earliest. */
  electionTicksMin: 6,
  /** A follower that hears no leader starts an election after this many ticks at the latest. Each node draws its own timeout, so that two seldom start at once. */
  electionTicksMax: 12,

  /** Members of a cluster. Use three or five: with more, each write waits for more disks. */
  votersMax: 7,

  /** Threads for file access, compression and LevelDB (rule F4). */
  threadPoolSize: 16,
  /** Threads of `threadPoolSize` that all lookups together use at most. */
  lookupReadsAtOnce: 8,

  /** An export that is not committed after this time is answered 503. That is before clients that wait for 5 s give up. Its spans may still be stored; the client sends them again. */
  writeDeadlineMs: 4_000,
  /** A gRPC call is answered this long before the deadline that its client has set, or after three quarters of it, whichever is later. */
  answerMarginMs: 500,
  /** A linearizable lookup that no majority has confirmed after this time is answered 503. */
  readDeadlineMs: 5_000,
  /** A node without a leader for this long answers exports and linearizable lookups 503 at once. Until then they wait for a new leader. */
  leaderlessMs: 2_000,
  /** Blocks of the log that one answer to a lookup reads at most. The rest of the trace comes on further pages (rule D4). */
  lookupBlocksMax: 512,
  /** Bytes of spans in one answer to a lookup. The rest of the trace comes on further pages (rule D4). */
  lookupBytesMax: 8 * MiB,
  /** A lookup waits for the archive at most this long. Then it answers with what the log has. */
  archiveReadMs: 10_000,
  /** A lookup with more bytes of spans than this is large. */
  largeLookupBytes: 1 * MiB,
  /** Threads of `threadPoolSize` that all searches together use at most. */
  searchReadsAtOnce: 4,
  /** Answers above 1 MiB of spans at a time on one node; others wait. */
  largeLookupsAtOnce: 2,
  /** A client that reads nothing of its answer for this long loses its connection. */
  answerStallMs: 10_000,
  /** Threads of `threadPoolSize` that all listeners to events together use at most, while they read old ones. */
  eventReadsAtOnce: 2,
  /** Traces in the newest blocks that a node keeps in memory while somebody listens, so that it reads each block once for all listeners. */
  eventTracesKept: 65_536,
  /** A poller for events may ask the node to wait this long for the next one. */
  eventWaitMsMax: 30_000,
  /** A stream of events sends at least one line in this time. */
  eventSilenceMs: 15_000,
  /** A listener gets new events at most this often: those that came meanwhile are sent together. */
  eventEveryMs: 100,
  /** On a live tail, a node sends new traces at most this often. */
  tailEveryMs: 250,
  /** Traces that it sends at a time. It says how many others there are. */
  tailTracesMax: 10,
  /** A node looks for traces in new blocks for this long. Blocks that are left then are not on the tail. */
  tailWorkMs: 1_000,
  /** Searches at a time on one node; others wait. */
  searchesAtOnce: 4,
  /** While a node has many exports or lookups, its searches have half of the time for this long, and a twelfth after that. */
  searchFreeMs: 60,
  /** Traces on one page of search results. */
  searchResultsMax: 1_000,
  /** A page of search results ends after this time, with a link to the rest. If nothing was found yet, `searchStreamMs` counts. */
  searchWorkMs: 400,
  /** A page that is still empty, a page as NDJSON, or a search of Grafana may take this long. */
  searchStreamMs: 4_000,
  /** A page of a search that includes the archive ends after this time, with a link to the rest. */
  archiveSearchMs: 20_000,
  /** Size of a trace for Grafana, which gets the first spans of a larger one. A note says so. */
  tempoTraceBytesMax: 32 * MiB,
  /** Traces, times spans of each, that Grafana gets. */
  tempoSpansMax: 100_000,
  /** Metrics for Grafana are exact if the blocks of the time are smaller than this. Otherwise they come from counts by the minute, if these suffice. */
  countedBytesMax: 8 * MiB,
  /** Series of `--service-graph` by operation, and as many between services. Further operations count together. */
  serviceGraphSeriesMax: 2_000,
  /** Bytes of blocks that wait to be counted for `--service-graph`. Further ones are left out. */
  serviceGraphWaitingBytesMax: 16 * MiB,
  /** Spans of one second that a node looks at to find out what changed. Of more, it looks at a half, a quarter and so on. */
  watchedSpansPerSecond: 1_000,
  /** Bytes of memory for what it counts of them, with 1 MiB for traces that are not complete. */
  watchedCallsBytesMax: 8 * MiB,
  /** Size of a request with spans of Zipkin, after decompression. Zipkin's reporters send less. */
  translatedBytesMax: 5 * MiB,
  /** Characters of a search query. */
  queryCharactersMax: 16_384,
  /** Characters of a query that a response suggests, which must fit into a link. */
  suggestedQueryCharactersMax: 2_048,
  /** Brackets inside brackets in a search query. */
  queryDepthMax: 32,
  /** Characters of all patterns of a search query together. Lists of names, such as `^(cart|pay)$`, do not count. */
  patternCharactersMax: 1_024,
  /** Length of one pattern with its repetitions written out. */
  patternSizeMax: 500,
  /** A large pattern sees only this many bytes of a value. */
  patternTextBytesMax: 16 * KiB,
  /** Bytes of text times instructions of the compiled pattern. Large patterns see less of a text, so that none holds the node. */
  patternWorkMax: 512 * KiB,
  /** Services or operations in one answer with statistics. */
  statisticsSeriesMax: 1_000,
  /** The same for a response without steps, such as the list of services for Jaeger and Zipkin. */
  listedSeriesMax: 10_000,
  /** Series times steps in one answer with statistics. */
  statisticsCellsMax: 100_000,
  /** Spans that a node looks at one by one to count those that match a query. If more may match, it takes a sample. */
  countedSpansMax: 2_000_000,
  /** Spans that such a sample looks at. */
  sampledSpansMax: 500_000,
  /** Matching spans that are compared with one another, so that one that was sent twice counts once. */
  countedSpansToldApart: 100_000,
  /** Blocks of the log that are opened for an answer from a sample. */
  sampleBlocksMax: 100,
  /** A sample ends after this much work. */
  sampleWorkMs: 50,
  /** A sample ends after this time, however little was read until then. */
  sampleMs: 1_000,
  /** Traces that are counted for a chart of traces that meet several conditions. */
  sampleTracesMax: 200,
  /** Traces on each side of a comparison that says what some traces have in common. */
  comparedTracesMax: 60,
  /** Spans on each side that `compare()` of TraceQL looks at. */
  comparedSpansMax: 2_000,
  /** Bytes of adjacent blocks in which the service map looks for the parents of spans. */
  sampleRunBytes: 2 * MiB,
  /** The main thread converts JSON up to this size. A worker thread converts larger JSON. */
  jsonInlineBytesMax: 256 * KiB,
  /** JSON that the worker thread writes in one step. */
  jsonChunkBytes: 256 * KiB,
  /** Steps of `nice` by which the thread that writes JSON yields to the rest of the node, so that a large answer does not delay heartbeats. */
  jsonNice: 10,
  /** A worker thread for JSON ends when nothing has used it for this long; it may take twice as long. */
  jsonThreadIdleMs: 10_000,
  /** `quorate cluster transfer` fails when no new leader is known after this time. */
  transferDeadlineMs: 3_000,
  /** A leader that is told to stop tries for this long to hand over to another node. */
  handOverMs: 1_000,
  /** A node that stops waits at most this long until spans that only its own disk has, in mode ap, are copied. */
  drainPatienceMs: 5_000,
  /** After `quorate cluster ok-to-stop`, the node has this time to stop. Until it is back, or the time is over, no other node may stop. */
  stopPermitMs: 60_000,
  /** A node may stop only if enough others had the whole log at most this long ago. */
  stopLagMs: 1_000,
  /** Body of a request that changes the cluster. */
  adminBodyBytesMax: 16 * KiB,
  /** Any JSON body except an export, and any body on a route without a limit of its own. */
  jsonBodyBytesMax: 1 * MiB,
  /** Nesting of arrays and objects in any JSON body except an export. */
  jsonBodyDepthMax: 64,
  /** Traces in one deletion. */
  deletionTracesMax: 1024 * 1024,
  /** Body of a request of an agent. Its client can send an icon of itself. */
  mcpBodyBytesMax: 1 * MiB,
  /** A node that asked the leader to confirm a lookup, and got no answer, asks again after this time. */
  readRetryMs: 150,
  /** A node that sent spans to the leader, and does not see them in its own log, sends them again after this time. */
  forwardRetryMs: 400,

  /** Size of one request, before and after decompression. */
  requestBytesMax: 64 * MiB,
  /** How many times its own size a compressed request may grow when decompressed; up to 1 MiB is always allowed. */
  inflationRatioMax: 100,
  /** Memory for all requests that are being received, decompressed and stored. The node answers 503 to requests above it (rule C6). */
  admissionBytesMax: 96 * MiB,
  /** Memory kept from finished requests for the next ones. One buffer takes at most an eighth of it. */
  spareBufferBytesMax: 8 * MiB,
  /** A node refuses exports while an earlier one has waited this long. So those that it takes are answered in time. An export waits for a place in a block. */
  queueWaitMsMax: 500,
  /** Size of the URL and headers of an HTTP request. An access token that lists hundreds of groups fits. */
  headerBytesMax: 64 * KiB,
  /** The headers of a request must arrive within this time. Refused requests count as `requestTimeoutMs`. */
  headersTimeoutMs: 10_000,
  /** A whole request must arrive within this time. */
  requestTimeoutMs: 30_000,
  /** A node closes a client connection on which nothing moved for this long. */
  idleTimeoutMs: 75_000,
  /** Connections from one remote address, for HTTP and gRPC separately. The node closes further ones at once. */
  connectionsPerSourceMax: 1_024,
  /** Connections over HTTP, and as many over gRPC, in percent of `ulimit -n`. The node closes further ones at once, because it could not write its log without files. */
  connectionsPercentMax: 40,
  /** Requests on one HTTP connection that wait for an earlier answer. The node closes a connection with more. */
  pipelinedRequestsMax: 16,
  /** The log repeats a warning about the same mistake of the same client after this time. */
  clientWarningsMs: 60_000,
  /** Warnings about mistakes of clients that the log takes in `clientWarningsMs`. */
  clientWarningsMax: 20,
  /** Of these, warnings about clients at one remote address. */
  clientWarningsPerSourceMax: 10,
  /** The audit sums up refused requests of the same kind over this time. */
  auditRefusalsMs: 60_000,
  /** Refused requests that have a line of their own in the audit in `auditRefusalsMs`. */
  auditRefusalsMax: 20,
  /** Commands that may begin to sign somebody in, by client and minute. Each costs the identity provider a request. */
  signInsPerMinuteMax: 30,
  /** Memory for lines that the file of `--audit` does not take, because its disk is full or slow. */
  auditWaitingBytesMax: 1 * MiB,
  /** With `--self-traces`, an export that took this long becomes a span. */
  slowExportMs: 250,
  /** Spans that a node makes of its own requests in a second, with `--self-traces`. It makes none of the requests above that. */
  selfSpansPerSecondMax: 10,
  /** gRPC calls at a time on one connection. */
  streamsPerConnectionMax: 256,
  /** gRPC health checks at a time on one connection. They need no token. */
  healthCallsPerConnectionMax: 16,
  /** A node that stops waits this long for requests in progress. Then it closes their connections. */
  stopPatienceMs: 6_000,

  /** Size of one span, and of its resource and scope together. Larger spans are rejected and named in partial_success. */
  spanBytesMax: 4 * MiB,
  /** Nesting of lists and maps in an attribute value. */
  anyValueDepthMax: 32,
  /** Attributes of one span, event, link, resource or scope. Agents have one for each part of each message. */
  attributesMax: 10_000,
  /** Events of one span: ten times what SDKs send by default. */
  eventsMax: 1_280,
  /** Links of one span: ten times what SDKs send by default. */
  linksMax: 1_280,
  /** Protobuf fields of one span, one resource or one scope, nested ones included. This bounds the time that each takes. */
  fieldsMax: 100_000,
  /** Length of an attribute key. */
  keyBytesMax: 1 * KiB,
  /** Size of an attribute value in protobuf. Agents have whole conversations in one: 3 MiB, and what is around them. */
  valueBytesMax: 3_584 * KiB,
  /** Each scope is stored with a copy of its resource. All copies together may have this many times the size of the request, or 1 MiB if that is more. */
  sharedRatioMax: 16,
  /** Spans of one request. Further spans are rejected and named in partial_success. A request with twice as many resources and scopes is refused. */
  spansPerRequestMax: 100_000,

  /** The node closes a block, and sends it to the log, when it holds this many bytes of spans before compression. */
  blockRawBytesTarget: 4 * MiB,
  /** A block is compressed in frames of this many bytes. A larger trace has a frame of its own (rule C5). Larger frames take less space, and longer to open. With 72 KiB, an export of 512 usual spans has one frame less than with 64. */
  frameRawBytesTarget: 72 * KiB,
  /** Size of one block in the log. */
  blockBytesMax: 10 * MiB,
  /** Blocks that one node has sent to the log and that are not yet committed. */
  blocksInFlightMax: 4,

  /** Log entries in one message from the leader to a follower. */
  appendEntriesMax: 64,
  /** Bytes of log entries in one message from the leader to a follower. A single larger entry travels alone. */
  appendBytesMax: 1 * MiB,
  /** Messages with log entries that the leader sends to one follower before the first is confirmed. */
  inflightMessagesMax: 32,
  /** Bytes of log entries that the leader sends to one follower before the first is confirmed. */
  inflightBytesMax: 16 * MiB,
  /** Bytes of log entries that the leader holds and that are not yet committed. Above it the leader takes no more spans. */
  uncommittedBytesMax: 64 * MiB,
  /** Bytes of log entries that wait for the leader's own disk, committed or not. Above it the leader takes no more spans. */
  unsyncedBytesMax: 64 * MiB,
  /** Blocks that reach the leader while it writes its log wait for each other, to share the next write, but no longer than this. */
  gatherMsMax: 4,
  /** Blocks below this size wait until earlier ones are committed, and a gateway joins exports below it: a small one costs nearly as much as a large one. */
  smallBytes: 64 * KiB,
  /** Below this size, blocks and writes of the log wait for senders that are about to send again. */
  sharedBytesTarget: 1 * MiB,
  /** Senders that were answered together have at least this long to send again. What the first of them sent waits for the others. */
  returnMsMin: 4,
  /** They have twice as long as they lately took, but at most this long. Nobody waits for senders that lately took longer. 48 ms would save 13 % of the CPU time at full load, and double the latency at a fixed rate. */
  returnMsMax: 16,
  /** Memory for recent log entries, from which followers and lookups are served. */
  entryCacheBytesMax: 16 * MiB,
  /** Memory for encoded log entries, so that the leader encodes each entry once for its log and all followers. */
  recordsBytesMax: 2 * MiB,
  /** How far the old generation of V8's heap grows before it is collected, in percent of what was alive. The default of V8 is about 100. 225 would save some 15 MB, and cost more full collections. */
  heapGrowingPercent: 300,
  /** The same for a node that takes in no spans, or reads much from its disk. */
  heapGrowingPercentReading: 40,
  /** The number of bytes after which a node counts as reading much, or writing much. */
  heapBytesNoted: 2 * MiB,
  /** It counts as reading much for this time. */
  heapReadingMs: 2_000,
  /** Bytes of log entries in one answer to `quorate backup`, and so in one file of a backup. */
  logPieceBytesTarget: 256 * MiB,
  /** Bytes of log entries in one write to disk. */
  logBatchBytesMax: 4 * MiB,
  /** Bytes at the end of the log that a node checks when it starts (rule F3). */
  logVerifyBytes: 64 * MiB,

  /** Bytes of expired log entries that a node deletes in one step (rule E2). */
  trimStepBytes: 32 * MiB,
  /** Expired log entries that a node deletes in one step (rule E2). */
  trimStepEntriesMax: 2_000,
  /** After each step of deleting expired entries the node rests this many times as long as the step took (rule E2). */
  trimRestRatio: 3,

  /** A node that asked for a copy of a damaged log entry, and got none, asks the next node after this time. */
  repairRetryMs: 500,
  /** Damaged log entries that a node repairs at a time. It also serves this many repairs of other nodes at a time. */
  repairsAtOnce: 4,

  /** How fast the scrub reads the log. The scrub reads the whole log in the background to find damage (rule F3). */
  scrubBytesPerSecond: 1 * MiB,
  /** Time between two reads of the scrub. */
  scrubTickMs: 250,
  /** The scrub pauses while more bytes than this wait to be written to the log. */
  scrubYieldBytes: 1 * MiB,
  /** Time from the end of one pass of the scrub to the start of the next. */
  scrubRestMs: 3_600_000,

  /** A node looks at the free space on its disk this often (rule A5). */
  spaceLookMs: 500,
  /** Free space below which a node refuses exports; `--free-space-min` changes this. On disks above 40 GiB, the next limit is less, and counts. */
  spaceLowPercent: 5,
  spaceLowBytesMax: 2048 * MiB,
  /** A node also refuses exports while fewer bytes than this are free; on disks below 512 MiB, an eighth of the disk. */
  spaceLowBytesMin: 64 * MiB,
  /** A node stores no spans at all while fewer bytes than this are free, and a node that starts waits for them; on disks below 512 MiB, a sixteenth of the disk. */
  spaceReserveBytes: 32 * MiB,
  /** Size of the ballast, a file that a node deletes when its disk is too full to start; on disks below 1 GiB, a sixteenth of the disk. */
  ballastBytes: 64 * MiB,
  /** A node begins to write the ballast this long after its start. */
  ballastDelayMs: 10_000,
  /** Bytes of the ballast that are written in one step. */
  ballastPieceBytes: 4 * MiB,

  /** A leader hands over to another voter when its own disk was much slower for this long (rule G3). */
  reliefSlowDiskMs: 5_000,
  /** A leader that is low on disk space for this long hands over to a voter that has space (rule G3). */
  reliefLowSpaceMs: 1_000,
  /** Shortest time between two such hand-overs in the whole cluster. */
  reliefEveryMs: 60_000,
  /** A hand-over that failed is tried again, with another voter, after this time. */
  reliefRetryMs: 5_000,

  /** A clock that is further from the median of the voters raises the clock alarm. While that node leads, nothing expires by age (rule E3). */
  clockToleranceMs: 60_000,
  /** The time that a voter reported for its clock is used for this long. */
  clockReportMs: 60_000,
  /** Seconds of stored spans that may expire in one second, so that a wrong clock cannot delete much. */
  expiryPaceMax: 10,

  /** Bytes that wait to be sent to one other node, for messages without spans. */
  controlQueueBytesMax: 4 * MiB,
  /** Bytes that wait to be sent to one other node, for messages with spans. */
  bulkQueueBytesMax: 48 * MiB,
  /** Size of one message between nodes. */
  frameBytesMax: 32 * MiB,
  /** Size of the header of one message between nodes. */
  frameHeaderBytesMax: 16 * KiB,
  /** Connections from other nodes that have not yet said which node they are. For a further one, the node closes the oldest. */
  strangersMax: 64,
  /** A node gives up a connection to another node that is not established after this time. */
  connectTimeoutMs: 2_000,
  /** Wait before the first attempt to connect again to another node. It doubles with each failed attempt. */
  reconnectMsMin: 50,
  /** Longest wait between two attempts to connect to another node. */
  reconnectMsMax: 2_000,
  /** A node checks an idle connection to another node this often. */
  pingMs: 1_000,
  /** A node closes a connection for messages without spans on which nothing arrived for this long, and connects again. */
  controlSilenceMs: 3_000,
  /** A node closes a connection for messages with spans on which nothing arrived for this long, and connects again. */
  bulkSilenceMs: 10_000,

  /** A gateway asks each member this often how it is, and which members there are. */
  memberLookMs: 5_000,
  /** It also asks when a request failed, or has no answer after this time. */
  memberSilenceMs: 500,
  /** Shortest time between two such questions to one member. */
  memberLookMsMin: 250,
  /** A member that does not answer the question in this time is out: requests that wait for it go to another member. */
  memberAnswerMs: 1_000,
  /** A gateway asks a member again this long after it went out. The time doubles with each question that fails. */
  memberOutMsMin: 1_000,
  /** Longest time between two questions to a member that is out. */
  memberOutMsMax: 30_000,
  /** Requests that a gateway may send to a second member, in percent of all requests. With more, it would add to the load of a cluster that is overloaded. */
  secondTriesPercentMax: 20,
  /** Second tries that a gateway saves up for the moment when a member fails. */
  secondTriesSaved: 100,
  /** If a cell has not acknowledged an export in this time, a gateway sends it to another cell, too. */
  cellPatienceMs: 1_500,
  /** Connections of a gateway to one member, for requests whose answers end soon. */
  memberConnectionsMax: 256,
  /** Streams of events and live tails that a gateway reads from one member. */
  memberStreamsMax: 128,
  /** Longest answer of a member to a request for a WebSocket that it refuses. */
  socketRefusalBytesMax: 64 * 1024,
  /** A gateway joins small exports that come while a node stores earlier ones. They wait no longer than this. */
  joinMsMax: 20,
  /** Joined exports are sent at once when they have this many bytes together. */
  joinedBytesTarget: 256 * KiB,
  /** If a node did not take joined exports as a whole, the exports of these clients go one by one for this long. */
  apartMs: 60_000,
  /** Tokens whose clients a gateway knows at a time, to join their small exports. */
  joinersMax: 256,
  /** Requests with metrics or logs that a gateway passes on at once. */
  otherSignalsMax: 256,

  /** Traces that the index gathers in memory before it writes them as one window (rule F2). */
  indexWindowTraces: 8_192,
  /** After each block of an earlier version that a node summarises for searches, it rests for this time. */
  summaryRestMs: 10,
  /** After a failure, a node goes on summarising blocks of earlier versions after this time. */
  summaryRetryMs: 60_000,
  /** A node looks this often whether it has blocks with deleted traces. */
  cleaningEveryMs: 1_000,
  /** It takes deleted traces out of this many blocks before it has the disk forget what was there. */
  cleanedAtOnce: 256,
  /** Memory for summaries of index windows that searches have read. */
  searchSummaryBytesMax: 16 * MiB,
  /** Memory for what index windows say about the spans of each minute. */
  windowRowsBytesMax: 8 * MiB,
  /** An export that comes again within this time is counted as one that may have been stored twice. */
  repeatedExportMs: 600_000,
  /** Exports with which a new one is compared for that. */
  recentExportsMax: 131_072,
  /** Memory for sums of hours that statistics of long times have read. */
  hourSumsBytesMax: 8 * MiB,
  /** Memory for filters that say which index windows may hold a trace. Those of older windows are on disk. */
  traceFilterBytesMax: 16 * MiB,
  /** The index is written to disk after this many log entries, or after `indexFlushMs` (rule F1). */
  indexFlushEntries: 2_048,
  /** The index is written to disk after this time, or after `indexFlushEntries` (rule F1). */
  indexFlushMs: 15_000,
  /** Full windows of the index that are written to disk at a time. Eight at once would stall every node at the same entry. */
  indexFlushWindows: 1,
  /** Windows of the index that stay after all their spans have expired, so that a lookup can say that a part of a trace has expired. */
  indexExpiredWindows: 16,
  /** Expired windows of the index that are deleted at a time. */
  indexCleanWindows: 64,
  /** Keys of the index that are deleted in one batch. */
  indexCleanKeys: 256,
  /** Windows of the index that cover the whole retention. Only whole windows expire, so about this fraction of the retention expires at a time. */
  retentionWindows: 24,
  /** Shortest time that a window of the index covers when it is closed for retention. */
  retentionWindowMsMin: 1_000,
  /** Fewest bytes that a window of the index covers when it is closed for retention. */
  retentionWindowBytesMin: 1 * MiB,
  /** The leader removes expired entries from the log at most this often. */
  trimEveryMs: 5_000,

  /** An `erase` entry names at most this many traces. A deletion of more has several entries. */
  erasedTracesMax: 16_384,

  /** A file of the archive has at most this much of spans, before compression. */
  archiveRawBytesMax: 512 * MiB,
  /** A node that leads looks this often whether a file of the archive is due. */
  archiveLookMs: 500,
  /** After a failure, the archive is tried again after this time, or after twice as long as the last time. */
  archiveRetryMs: 1_000,
  archiveRetryMsMax: 60_000,
  /** An alarm tells operators when a file of the archive is due for longer. */
  archiveLagMsMax: 900_000,
  /** A trace is kept by the rules of its services in the file, and this long before and after it. */
  archiveAroundMs: 60_000,
  /** Files of the archive expire at most this often. */
  archiveExpireEveryMs: 600_000,
  /** An upload to the archive ends after ten minutes at most. After this time, a deletion looks for files that came late. */
  archiveSweepAfterMs: 3_600_000,
  /** Once traces were deleted, the leader looks this often for files in the archive that the log does not name. */
  archiveSweepEveryMs: 86_400_000,
  /** Legal holds at a time. */
  holdsMax: 10_000,
  /** Characters of the ticket of a hold or a deletion. */
  ticketCharactersMax: 200,

  /** A node that could not rebuild its index, mostly for lack of disk space, tries again after this time. */
  indexRebuildRetryMs: 1_000,
} as const;

export type Limits = { readonly [Name in keyof typeof limits]: number };

/**
 * The limits that an operator may set (src/config/node-flags.ts): for the requests of clients, and for the scrub. All
 * others are the same on every node.
 */
export const settableLimits = [
  'requestBytesMax',
  'inflationRatioMax',
  'admissionBytesMax',
  'headersTimeoutMs',
  'requestTimeoutMs',
  'connectionsPerSourceMax',
  'spanBytesMax',
  'anyValueDepthMax',
  'attributesMax',
  'eventsMax',
  'linksMax',
  'fieldsMax',
  'keyBytesMax',
  'valueBytesMax',
  'sharedRatioMax',
  'spansPerRequestMax',
  'lookupBlocksMax',
  'lookupBytesMax',
  'scrubBytesPerSecond',
] as const satisfies readonly (keyof Limits)[];
export type ClientLimits = Pick<Limits, (typeof settableLimits)[number]>;

/**
 * The fixed limits that a client or an operator can meet: an answer, a deadline or `quorate_limits_met_total` shows them.
 * docs/limits.md has them in this order.
 */
export const shownLimits = [
  'writeDeadlineMs',
  'leaderlessMs',
  'queueWaitMsMax',
  'spaceLowPercent',
  'translatedBytesMax',
  'headerBytesMax',
  'jsonBodyBytesMax',
  'jsonBodyDepthMax',

  'readDeadlineMs',
  'largeLookupsAtOnce',
  'answerStallMs',
  'eventSilenceMs',
  'memberStreamsMax',

  'searchesAtOnce',
  'searchResultsMax',
  'searchWorkMs',
  'searchStreamMs',
  'queryCharactersMax',
  'queryDepthMax',
  'patternCharactersMax',
  'patternSizeMax',
  'patternTextBytesMax',
  'statisticsSeriesMax',

  'tempoTraceBytesMax',
  'countedBytesMax',
  'comparedSpansMax',
  'serviceGraphSeriesMax',

  'idleTimeoutMs',
  'connectionsPercentMax',
  'pipelinedRequestsMax',
  'streamsPerConnectionMax',
  'healthCallsPerConnectionMax',
  'signInsPerMinuteMax',

  'deletionTracesMax',
  'votersMax',
  'transferDeadlineMs',
  'stopPermitMs',
  'stopPatienceMs',
  'clockToleranceMs',
] as const satisfies readonly (keyof Limits)[];

/** Bounds that tests replace by smaller ones. */
export type Tuning = Pick<
  Limits,
  | 'archiveAroundMs'
  | 'archiveExpireEveryMs'
  | 'archiveLookMs'
  | 'archiveRawBytesMax'
  | 'archiveSweepAfterMs'
  | 'blockRawBytesTarget'
  | 'clockToleranceMs'
  | 'indexFlushEntries'
  | 'logVerifyBytes'
  | 'retentionWindowBytesMin'
  | 'scrubRestMs'
  | 'trimEveryMs'
>;

/** Entries expire when they are older than `ageMs`, or when the log is larger than `bytes`. null: no limit. */
export interface RetentionLimits {
  readonly ageMs: number | null;
  readonly bytes: number | null;
}

/** A node refuses exports while less space than this is free. The smaller of the two values counts. */
export interface FreeSpaceMin {
  /** Of the disk. */
  readonly percent: number;
  readonly bytes: number;
}
export const defaultFreeSpaceMin: FreeSpaceMin = { percent: limits.spaceLowPercent, bytes: limits.spaceLowBytesMax };

function assertOrdered(ok: boolean, message: string): void {
  if (ok) return;
  throw new Error(
    `Quorate cannot start: two limits in src/common/limits.ts contradict each other: ${message}. Correct them.`,
  );
}
assertOrdered(
  limits.heartbeatTicks * 3 <= limits.electionTicksMin,
  'the shortest election timeout must last three heartbeats or more',
);
assertOrdered(
  limits.electionTicksMin < limits.electionTicksMax,
  'the longest election timeout must be longer than the shortest',
);
assertOrdered(
  limits.electionTicksMax * limits.tickMs * 3 < limits.leaderlessMs,
  'clients must not notice an election, nor a second try',
);
assertOrdered(limits.leaderlessMs < limits.writeDeadlineMs, 'a missing leader must be told before the deadline');
assertOrdered(
  limits.requestBytesMax * 1.5 <= limits.admissionBytesMax,
  'admissionBytesMax must have room for the largest request, as JSON and as protobuf',
);
assertOrdered(
  limits.electionTicksMin * limits.tickMs * 2 < limits.handOverMs,
  'a leader that stops must have time to try a second successor',
);
assertOrdered(
  limits.lookupReadsAtOnce + 6 <= limits.threadPoolSize,
  'lookups must leave six threads of the pool to the log, the hard state, the scrub and the index',
);
assertOrdered(
  limits.queueWaitMsMax * 4 < limits.writeDeadlineMs,
  'an export that was accepted must have time to be committed',
);
assertOrdered(limits.returnMsMin < limits.returnMsMax, 'returnMsMin must be below returnMsMax');
assertOrdered(
  limits.headersTimeoutMs < limits.requestTimeoutMs,
  'headersTimeoutMs must be shorter than requestTimeoutMs',
);
assertOrdered(
  limits.requestTimeoutMs < limits.idleTimeoutMs,
  'a connection with a slow request must not count as idle',
);
assertOrdered(limits.valueBytesMax < limits.spanBytesMax, 'the largest attribute value must fit into a span');
assertOrdered(
  limits.spanBytesMax + limits.blockRawBytesTarget < limits.blockBytesMax,
  'a full block and one more span must fit into a block',
);
assertOrdered(
  2 * limits.spanBytesMax < limits.blockBytesMax,
  'the largest span must fit into a block together with the largest resource and scope',
);
assertOrdered(limits.blockBytesMax < limits.frameBytesMax, 'a block must fit into a message');
assertOrdered(limits.frameBytesMax < limits.bulkQueueBytesMax, 'a message must fit into a queue');
assertOrdered(limits.pingMs * 2 < limits.controlSilenceMs, 'one lost ping must not close a connection');
assertOrdered(
  limits.writeDeadlineMs < limits.stopPatienceMs,
  'a node that stops must wait until the exports in progress are answered',
);
assertOrdered(
  (limits.memberSilenceMs + limits.memberAnswerMs) * 2 < limits.writeDeadlineMs,
  'an export must have time for a second member',
);
assertOrdered(limits.cellPatienceMs * 2 < limits.writeDeadlineMs, 'an export must have time for a second cell');
assertOrdered(
  (limits.memberConnectionsMax + limits.memberStreamsMax + 1) * 2 <= limits.connectionsPerSourceMax,
  'two gateways at one address must be able to connect to the same node',
);
assertOrdered(limits.forwardRetryMs * 4 < limits.writeDeadlineMs, 'a lost forward must be retried inside the deadline');
assertOrdered(limits.spaceLowBytesMin < limits.spaceLowBytesMax, 'the least mark must be below the highest');
assertOrdered(
  limits.spaceReserveBytes < limits.spaceLowBytesMin,
  'a node must refuse exports before its disk is down to the reserve',
);
assertOrdered(
  limits.spaceReserveBytes <= limits.ballastBytes,
  'the ballast must free enough space to open the data directory',
);
assertOrdered(
  limits.blockBytesMax + limits.logBatchBytesMax < limits.spaceReserveBytes,
  'the reserve must have room for the blocks that are being written when it is reached',
);
assertOrdered(
  limits.repairRetryMs * limits.votersMax < limits.readDeadlineMs,
  'a lookup must have time to ask every node for a damaged entry',
);
assertOrdered(
  limits.repairsAtOnce * limits.blockBytesMax < limits.bulkQueueBytesMax,
  'the entries sent to a node for its repairs must fit into a queue',
);
assertOrdered(limits.indexExpiredWindows > 0, 'indexExpiredWindows must be 1 or more');
assertOrdered(
  limits.indexCleanKeys > 0 && limits.indexCleanWindows > 0,
  'indexCleanKeys and indexCleanWindows must be 1 or more',
);
