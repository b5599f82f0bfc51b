/**
 * Deletes traces across cells. The spans of a trace can be in any cell, so every cell deletes all traces that any cell
 * has found.
 *
 * Nothing is deleted until every cell has confirmed that it has no hold on any of the traces. There is no transaction
 * across cells, so a cell can still fail afterward. The next deletion then completes the work from the IDs that the
 * other cells recorded (deletion-plan.ts).
 *
 * A cell sees only its own spans, so the condition must apply to single spans. Otherwise a trace could match within one
 * cell but not as a whole. Whether a span matches can still depend on its OTLP log records, which may be in other
 * cells. A cell attaches a record to a placeholder span if it does not have the real one. The gateway reads and
 * evaluates such split traces itself, and its result overrides those of the cells. It does the same if several cells
 * have the span (duplicate-spans.ts).
 *
 * Responses report any data that the search or the deletion did not cover as gaps (`DeletionGap`).
 */
import { isDeepStrictEqual } from 'node:util';
import type { Readable } from 'node:stream';
import type { DeletionBackend, DeletionMatches } from '../../service/deletion/deletion-backend.ts';
import { createGap, assertGapsCannotChangeMatches } from '../../service/deletion/gaps.ts';
import { findFileGaps, findUndecidedGaps } from '../../service/deletion/location-gaps.ts';
import { applyLogSources } from '../../service/deletion/log-sources.ts';
import { DeletionSearchPlan } from '../../service/deletion/search-plan.ts';
import type { Principal } from '../../api/auth/authorizer.ts';
import { deduplicateFaults } from '../../common/archive-faults.ts';
import { summarizeGaps } from '../../common/deletion-preview.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type {
  ArchivePurgeStatus,
  DeletionPreviewChunk,
  DeletionPreview,
  Deletion,
  DeletionGap,
  DeletionGapReason,
  DeletionResult,
  StoredTenants,
} from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { DeletionCriteria } from '../../service/deletion/traces-to-delete.ts';
import { canMissingDataPreventMatch } from '../../service/partial-match.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { includePlaceholderSpans, toRecordCondition } from '../../query/language/record-condition.ts';
import { splitByTraceIds } from '../../query/language/trace-id-conditions.ts';
import { sumCounts } from '../../query/counts.ts';
import { toRecordTimeRange, maxTimestampNs } from '../../query/time/time-range.ts';
import { getUpstreamCredentials } from '../credentials.ts';
import { CellAdmin, type CellDirectory, createCellsError, formatCells, toCellFailure } from './cell-admin.ts';
import { createDeletionCursorCache } from './cell-tombstones.ts';
import { deleteInCell, DeletionPlan } from './deletion-plan.ts';
import { canDuplicatesChangeMatches, findDisputedTraces } from './duplicate-spans.ts';
import { createStrictClient, type FanOutOptions, formatRangeParameters } from './fan-out.ts';
import { toQueryLanguageCondition } from './cell-conditions.ts';
import { evaluateJoinedTraces, type JoinedResult, selectPlaceholderSpans } from './split-records.ts';
import type { CellClient } from './cell-client.ts';

export interface FederatedDeletionOptions {
  readonly cells: CellDirectory;
  readonly clock: Clock;
  readonly executor: Pick<Executor, 'run'>;
  /** The gateway's token, or null if it has none. */
  readonly token: string | null;
  readonly reads: Omit<FanOutOptions, 'client'>;
}

const path = '/api/v1/deletions';
/** Gap reasons that mean a cell's search could not read some data. `uncopied-spans` refers to unreplicated spans. */
const unreadDataReasons = new Set<DeletionGapReason>(['uncopied-spans', 'stale-read', 'archive-unreadable']);
/** Gap reasons that concern the client's condition, and mean nothing for one that the gateway derives from it. */
const conditionReasons = new Set<DeletionGapReason>(['log-source', 'absent-source']);
/**
 * Gap reasons that mean a cell did not evaluate the condition as written, because of its redaction rules or its pattern
 * work limit. The gateway does not have the cells' redaction rules.
 */
const inexactEvaluationReasons = new Set<DeletionGapReason>([
  'hash-key',
  'hashed-attribute',
  'removed-attribute',
  'masked-value',
  'pattern-limit',
]);

export function createFederatedDeletions(options: FederatedDeletionOptions): DeletionBackend<Principal> {
  const { cells, clock, executor, token, reads } = options;
  const cursorCache = createDeletionCursorCache();
  const createAdmin = (client: Principal): CellAdmin => new CellAdmin(cells, getUpstreamCredentials(client, token));

  /** Returns the traces that have a relevant log record in a cell that lacks its span. */
  async function findSplitTraces(
    { query: { traces: traceCondition }, time }: DeletionCriteria,
    search: (request: CellSearch) => ReturnType<typeof searchCells>,
  ): Promise<string[]> {
    const recordCondition = selectRelevantRecords(traceCondition);
    const isDecidedByCells =
      time.fromNs === 0n && time.toNs >= maxTimestampNs && selectsByIdOrAttribute(traceCondition);
    if (recordCondition === null || isDecidedByCells) return [];
    const where = formatQuery({
      traces: { kind: 'some', spans: selectPlaceholderSpans(recordCondition) },
      lastMs: null,
    });
    const request = {
      where,
      time: { fromNs: toRecordTimeRange(time).fromNs, toNs: maxTimestampNs },
      includesLogSources: true,
    };
    const traceIds = new Set<string>();
    for await (const { line } of search(request)) for (const id of getTraceIds(line)) traceIds.add(id);
    return [...traceIds];
  }

  /** Reads whole traces, and evaluates the query on them. `searchPlan` collects the gaps of the evaluation. */
  async function joinTraces(
    traceIds: readonly string[],
    { time, ...criteria }: DeletionCriteria,
    searchPlan: DeletionSearchPlan,
    client: Principal,
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, JoinedResult>> {
    const createPermissionError = (): QuorateError =>
      new QuorateError(
        'forbidden',
        'nothing was deleted, because the condition depends on log records in a different cell than their spans, and joining them requires the read role for all services: retry with credentials that also have this role',
      );
    if (client.services !== null) throw createPermissionError();
    const strictClient = createStrictClient(client, getUpstreamCredentials(client, token), signal);
    return evaluateJoinedTraces(
      traceIds,
      {
        traces: applyLogSources(searchPlan.query.traces, criteria),
        time,
        visitMismatch: searchPlan.createUnknownCheck(time),
      },
      { ...reads, executor, client: strictClient },
    ).catch((error: unknown) => {
      throw error instanceof QuorateError && error.code === 'forbidden' ? createPermissionError() : error;
    });
  }

  return {
    async *find(criteria, client, signal) {
      const { query } = criteria;
      if (!hasOnlySpanConditions(query.traces))
        throw badRequest(
          'cannot delete by a trace-level condition across cells, because each cell sees only its own spans: use a condition on a single span, such as user.id=4711',
        );
      const admin = createAdmin(client);
      // A skipped cell may have the log record that excludes a trace.
      assertGapsCannotChangeMatches(query.traces, listSkippedCellGaps(admin));
      const plan = await DeletionPlan.load(admin, client, executor, cursorCache);
      const unreplicatedNodes = new Set<string>();
      // Gaps in the search for log records are reported too, because they may hide a match that no cell finds alone.
      const recordSearchGaps: DeletionGap[] = [];
      const searchPlan = new DeletionSearchPlan(query, null);
      const searchRecords = async function* (request: CellSearch): ReturnType<typeof searchCells> {
        for await (const { cell, line } of searchCells(admin, request, signal)) {
          for (const id of line.uncopied) unreplicatedNodes.add(`${cell}/${id}`);
          const cellGaps =
            'traceIds' in line ? [] : readCellGaps(cell, line).filter(({ reason }) => !conditionReasons.has(reason));
          assertNoExclusionMissed(query.traces, cellGaps);
          recordSearchGaps.push(...cellGaps.filter((gap) => !recordSearchGaps.some((known) => isSameGap(known, gap))));
          yield { cell, line };
        }
      };
      const joinedResults = new Map<string, JoinedResult>();
      const join = async (traceIds: readonly string[]): Promise<void> => {
        const newIds = traceIds.filter((id) => !joinedResults.has(id));
        if (newIds.length === 0) return;
        assertEvaluatedExactly(recordSearchGaps);
        for (const [id, result] of await joinTraces(newIds, criteria, searchPlan, client, signal))
          joinedResults.set(id, result);
      };
      if (admin.cells.length > 1) await join(await findSplitTraces(criteria, searchRecords));
      const conditionText = formatQuery({ traces: query.traces, lastMs: null });
      // A condition that only has a time range is formatted as the empty string, which cells reject.
      const body = { ...criteria, where: conditionText || '{}' };
      const foundIds = new Set<string>();
      const isById = /^trace:[\da-f]{32}$/.test(conditionText);
      const gaps = [...listSkippedCellGaps(admin), ...(isById ? [] : plan.findGapsCausedByHolds())];
      let tenants: DeletionPreview['tenants'];
      const createChunk = (increment: Pick<DeletionMatches, 'traceIds' | 'spans' | 'matching'>): DeletionMatches => ({
        ...increment,
        searchedToNs: null,
        uncopied: [...unreplicatedNodes],
        gaps: mergeAbsenceGaps(gaps, admin.cells.length),
        ...(tenants && { tenants }),
      });
      const spanCondition = getPrimarySpanCondition(query.traces);
      const checkedLines: CellLine[] = [];
      const searchAndCheck = async function* (): AsyncGenerator<void, void, void> {
        const matches = new Map<string, string>();
        for await (const { cell, line } of searchCells(admin, body, signal)) {
          checkedLines.push({ cell, line });
          for (const id of getTraceIds(line)) matches.set(id, cell);
          yield;
        }
        const disputedIds = yield* findDisputedTraces(spanCondition, matches, async function* (where) {
          for await (const { cell, line } of searchRecords({ ...body, where }))
            yield { cell, traceIds: getTraceIds(line) };
        });
        await join(disputedIds);
      };
      const needsCheck = admin.cells.length > 1 && canDuplicatesChangeMatches(spanCondition);
      // Empty chunks keep the client's connection open. They start late, because no error response can follow them.
      const quietUntilMs = clock.monotonicMs() + limits.searchStreamMs;
      if (needsCheck)
        for await (const _ of searchAndCheck())
          if (clock.monotonicMs() > quietUntilMs) yield createChunk({ traceIds: [], spans: 0, matching: 0 });
      let previousTotals = { spans: 0, matching: 0 };
      for await (const { cell, line } of needsCheck ? checkedLines : searchCells(admin, body, signal)) {
        tenants ??= line.tenants;
        for (const id of line.uncopied) unreplicatedNodes.add(`${cell}/${id}`);
        // `findSplitTraces` searched only for what log records can match, so check the gaps of the full condition.
        // A pattern limit is harmless here, because the gateway applies the same limit as the cells.
        if (joinedResults.size > 0)
          assertEvaluatedExactly(readCellGaps(cell, line).filter(({ reason }) => reason !== 'pattern-limit'));
        if ('traceIds' in line) {
          const traceIds = line.traceIds.filter((id) => !foundIds.has(id) && joinedResults.get(id)?.isMatch !== false);
          for (const id of traceIds) foundIds.add(id);
          yield createChunk({
            traceIds,
            spans: line.spans - previousTotals.spans,
            matching: line.matching - previousTotals.matching,
          });
          previousTotals = line;
        } else {
          gaps.push(...readCellGaps(cell, line));
          previousTotals = { spans: 0, matching: 0 };
        }
      }
      gaps.push(
        ...recordSearchGaps.filter(
          (gap) => gap.mayRemainReadable && !gaps.some((reported) => isSameGap(reported, gap)),
        ),
      );
      const joinFaults = deduplicateFaults(
        [...joinedResults.values()].flatMap(({ skippedFiles = [] }) => skippedFiles),
      );
      const undecidedIds = [...joinedResults].flatMap(([id, { isUndecided }]) => (isUndecided === true ? [id] : []));
      gaps.push(...findFileGaps(joinFaults), ...findUndecidedGaps(undecidedIds), ...searchPlan.gaps);
      const joinedOnlyMatches = { traceIds: [] as string[], spans: 0, matching: 0 };
      for (const [id, { isMatch, spans, matching }] of joinedResults) {
        if (!isMatch || foundIds.has(id)) continue;
        foundIds.add(id);
        joinedOnlyMatches.traceIds.push(id);
        joinedOnlyMatches.spans += spans;
        joinedOnlyMatches.matching += matching;
      }
      yield { ...createChunk(joinedOnlyMatches), ...plan.describeUnfinishedDeletions(foundIds) };
    },

    async deleteTraces(clientRequest, client) {
      const admin = createAdmin(client);
      const plan = await DeletionPlan.load(admin, client, executor, cursorCache);
      const request = plan.resolveRequest(clientRequest);
      const results: DeletionResult[] = [];
      // Delete in one cell at a time, so that a hold that was placed after the check protects the remaining cells.
      for (const cell of admin.cells) {
        try {
          for (const catchUpRequest of plan.listCatchUpRequests(cell.name, request))
            await deleteInCell(cell, catchUpRequest, clock);
          const result = await deleteInCell(cell, request, clock);
          results.push({ ...qualifyWithCell(cell.name, result), gaps: readCellGaps(cell.name, result) });
        } catch (error) {
          throw createPartialDeletionError(admin.cells.slice(0, results.length), cell, error);
        }
      }
      const [firstResult] = results;
      if (firstResult === undefined)
        throw new QuorateError('unavailable', 'this gateway currently has no cells: retry later');
      const holdGaps = clientRequest.traceIds.length === 0 ? plan.findGapsCausedByHolds() : [];
      return {
        ...firstResult,
        nodes: results.flatMap(({ nodes }) => nodes),
        archive: mergePurgeProgress(results),
        backups: results.flatMap(({ backups }) => backups),
        gaps: mergeAbsenceGaps(
          [...listSkippedCellGaps(admin), ...holdGaps, ...results.flatMap((result) => result.gaps)],
          admin.cells.length,
        ),
      };
    },

    async listTenants(client, signal) {
      const admin = createAdmin(client);
      const results = await admin.runOnAllOrThrow('the list of tenants is incomplete', (cell) =>
        cell.requestJson<StoredTenants>({ path: '/api/v1/tenants/stored', signal }),
      );
      return {
        ...summarizeGaps([
          ...listSkippedCellGaps(admin),
          ...results.flatMap(({ cell, value }) => readCellGaps(cell.name, value)),
        ]),
        tenants: [...new Set(results.flatMap(({ value }) => value.tenants))].toSorted(),
      };
    },

    async list(client) {
      const admin = createAdmin(client);
      const { results, failures } = await admin.runOnCells((cell) =>
        cell.requestJson<{ readonly deletions: readonly Deletion[] }>({ path }),
      );
      const deletions = results
        .flatMap(({ cell, value }) => value.deletions.map((deletion) => qualifyWithCell(cell.name, deletion)))
        .toSorted((a, b) => b.atMs - a.atMs);
      const allFailures = [...failures, ...admin.skippedCellFailures];
      if (allFailures.length > 0)
        throw createCellsError('the list of deletions is incomplete', allFailures, { deletions });
      return deletions;
    },
  };
}

/** Throws `conflict` if the search that reported `gaps` may have missed a log record that excludes a trace. */
function assertNoExclusionMissed(condition: TraceCondition, gaps: readonly DeletionGap[]): void {
  assertGapsCannotChangeMatches(
    condition,
    gaps.filter(({ reason }) => unreadDataReasons.has(reason)),
  );
  // A search misses records on which a cell cannot evaluate a test. On a single node, such a record would exclude its
  // trace. Ignore `hash-key`: a single node also misses records that were hashed with a different key.
  if (canMissingDataPreventMatch(condition)) assertEvaluatedExactly(gaps.filter(({ reason }) => reason !== 'hash-key'));
}

/** Throws `conflict` if a cell reported that it could not evaluate the condition as the gateway would. */
function assertEvaluatedExactly(gaps: readonly DeletionGap[]): void {
  if (gaps.some(({ reason }) => inexactEvaluationReasons.has(reason)))
    throw new QuorateError(
      'conflict',
      'nothing was deleted, because the condition may depend on log records in a different cell than their spans, and redaction or the regular expression matching limit prevented a cell from evaluating it exactly: delete by ID, or use a single key=value test, such as user.id=4711, without a time range',
    );
}

/**
 * Returns a condition that selects the log records that could change whether a trace matches once it is joined across
 * cells, or null if no record could.
 */
function selectRelevantRecords(traceCondition: TraceCondition): SpanCondition | null {
  const recordCondition = toRecordCondition(includePlaceholderSpans(traceCondition), { includesNegated: true });
  if (recordCondition === null) return null;
  const { ids, residual } = splitByTraceIds(getPrimarySpanCondition(traceCondition));
  if (residual === null) return { kind: 'or', operands: ids.map((id) => ({ kind: 'trace-id', id })) };
  const condition = toQueryLanguageCondition(recordCondition);
  if (condition.kind !== 'or') return condition;
  // `toRecordCondition` lists each test twice here. The duplicates could make the query too long for the cells.
  const operandsByText = new Map(
    condition.operands.map((spans) => [formatQuery({ traces: { kind: 'some', spans }, lastMs: null }), spans]),
  );
  return { kind: 'or', operands: [...operandsByText.values()] };
}

/** Whether the condition only selects traces by ID, or by an attribute of any one span or record. */
function selectsByIdOrAttribute(condition: TraceCondition | SpanCondition): boolean {
  if (condition.kind === 'some') return selectsByIdOrAttribute(condition.spans);
  if (condition.kind === 'or') return condition.operands.every(selectsByIdOrAttribute);
  return condition.kind === 'attribute' || condition.kind === 'trace-id';
}

interface CellLine {
  readonly cell: string;
  readonly line: DeletionPreviewChunk | DeletionPreview;
}

const getTraceIds = (line: CellLine['line']): readonly string[] => ('traceIds' in line ? line.traceIds : []);

/** A search of every cell. */
interface CellSearch extends Pick<DeletionCriteria, 'time' | 'includesLogSources'> {
  readonly where: string;
}

/** Yields the response lines of one cell after another. A cell's last line has its totals, and no `traceIds`. */
async function* searchCells(
  admin: CellAdmin,
  { where, time, includesLogSources = false }: CellSearch,
  signal: AbortSignal,
): AsyncGenerator<CellLine, void, void> {
  // The `to` of a deletion is exclusive.
  const body = {
    where,
    ...formatRangeParameters({ ...time, toNs: time.toNs < maxTimestampNs ? time.toNs + 1n : time.toNs }),
  };
  const errorSummary = 'nothing was deleted, because the search failed';
  // Start all searches first: once the response to the client is streaming, it can no longer report why a cell failed.
  const { results, failures } = await admin.runOnCells((cell) =>
    cell.requestStream({
      method: 'POST',
      // The gateway has checked the client's spelling, which formatting does not preserve.
      path: `${path}/found?verbatim=true&logSources=${includesLogSources}`,
      isReadOnly: true,
      accept: 'application/x-ndjson',
      body,
      signal,
    }),
  );
  try {
    if (failures.length > 0) throw createCellsError(errorSummary, failures);
    for (const { cell, value } of results) {
      try {
        let isComplete = false;
        for await (const line of readJsonLines<DeletionPreviewChunk | DeletionPreview>(value)) {
          isComplete = !('traceIds' in line);
          yield { cell: cell.name, line };
        }
        if (!isComplete) throw new Error('the response was truncated');
      } catch (error) {
        throw createCellsError(errorSummary, [toCellFailure(cell, error)]);
      }
    }
  } finally {
    for (const { value } of results) value.destroy();
  }
}

function createPartialDeletionError(
  completedCells: readonly CellClient[],
  failedCell: CellClient,
  error: unknown,
): QuorateError {
  const completedCellNames = completedCells.map(({ name }) => name);
  const errorSummary =
    completedCells.length === 0
      ? 'no cell has confirmed the deletion'
      : `the traces were deleted only in ${formatCells(completedCellNames)}: resolve the cause, then repeat the same request to complete the deletion`;
  return createCellsError(errorSummary, [toCellFailure(failedCell, error)], { deletedIn: completedCellNames });
}

const readCellGaps = (cell: string, response: Pick<DeletionResult, 'gaps'>): DeletionGap[] =>
  response.gaps.map((gap) => ({ ...gap, cell }));

/** A tenant is unknown, and a source is absent, only if that is so in every cell. */
function mergeAbsenceGaps(gaps: readonly DeletionGap[], cellCount: number): DeletionGap[] {
  const { absences = [], others = [] } = Object.groupBy(gaps, ({ reason }) =>
    reason === 'unknown-tenant' || reason === 'absent-source' ? 'absences' : 'others',
  );
  const unanimous = [...Map.groupBy(absences, ({ message }) => message).values()].filter(
    ({ length }) => length >= cellCount,
  );
  return [
    ...others,
    ...unanimous.flatMap((reports) =>
      reports.slice(0, 1).map(({ reason, names, message }) => createGap(reason, names, message)),
    ),
  ];
}

const isSameGap = (a: DeletionGap, b: DeletionGap): boolean =>
  a.cell === b.cell && a.reason === b.reason && isDeepStrictEqual(a.names, b.names);

const listSkippedCellGaps = ({ skippedCellFailures }: CellAdmin): DeletionGap[] =>
  skippedCellFailures.map(({ cell, error }) => ({
    ...createGap('cell', [cell], `This cell is not covered, because ${error.message}.`),
    cell,
  }));

/** Adds the name of the cell, because deletion numbers and node IDs are unique only within a cell. */
const qualifyWithCell = (cell: string, deletion: Deletion): Deletion => ({
  ...deletion,
  cell,
  nodes: deletion.nodes.map((node) => ({ ...node, id: `${cell}/${node.id}` })),
});

function mergePurgeProgress(deletions: readonly Deletion[]): ArchivePurgeStatus | null {
  const purgeStatuses = deletions.flatMap(({ cell, archive }) => (archive === null ? [] : [{ ...archive, cell }]));
  if (purgeStatuses.length === 0) return null;
  const completionTimesMs = purgeStatuses.map(({ sinceMs: completedAtMs }) => completedAtMs);
  const failures = purgeStatuses.flatMap(({ cell, failure }) => (failure === null ? [] : [`cell ${cell}: ${failure}`]));
  return {
    files: sumCounts(purgeStatuses.map(({ files }) => files)),
    left: sumCounts(purgeStatuses.map(({ left }) => left)),
    sinceMs: completionTimesMs.every((time) => time !== null) ? Math.max(...completionTimesMs) : null,
    failure: failures.length === 0 ? null : failures.join('; '),
  };
}

async function* readJsonLines<Line>(body: Readable): AsyncGenerator<Line, void, void> {
  let partialLine = '';
  for await (const chunk of body.setEncoding('utf8') as AsyncIterable<string>) {
    const lines = (partialLine + chunk).split('\n');
    partialLine = lines.pop() ?? '';
    for (const line of lines) yield JSON.parse(line) as Line;
  }
}
