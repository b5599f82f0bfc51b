/**
 * Finds the traces in a backup that match the condition of a deletion, for `quorate trace delete --backup`.
 *
 * The first pass tests the spans of each block, and notes the traces with a log record that could make a span match, or
 * with a span that redaction may have changed. The second pass reads those traces whole, and evaluates them as a node
 * does. The condition must be decidable from one span with its records, so that a part of a trace cannot match wrongly.
 */
import type { DeletionGap } from '../common/api-types.ts';
import { limits } from '../common/limits.ts';
import { MiB } from '../common/units.ts';
import { traceIdBytes } from '../otlp/constants.ts';
import { isRecordScope } from '../otlp/logs/stored-record.ts';
import { readTenant } from '../otlp/provenance.ts';
import { describeRedaction } from '../otlp/redaction/recorded-redaction.ts';
import { runSync } from '../platform/executor.ts';
import { realCodec } from '../platform/real/codec.ts';
import { compileSpanCondition, type SpanMatcher } from '../query/filter/span-matcher.ts';
import { toStoredRecordCondition } from '../query/filter/stored-record-condition.ts';
import { hasOnlySpanConditions } from '../query/language/query-rewrites.ts';
import type { Query, SpanCondition, TraceCondition } from '../query/language/query.ts';
import { includePlaceholderSpans, toRecordCondition } from '../query/language/record-condition.ts';
import { type StoredSpan, visitBlockSpans, visitSelectedTraces } from '../query/spans/block-spans.ts';
import { copySpan, type SpanSlice, visitEachSpan } from '../query/spans/span-slice.ts';
import { assembleTrace } from '../query/spans/trace-spans.ts';
import { TraceTallies } from '../query/search/trace-tallies.ts';
import type { Visibility } from '../query/visibility.ts';
import { type BackupFile, openBackupFile, readFileBase } from '../recovery/backup-file.ts';
import { mapAhead, readAhead } from '../recovery/read-ahead.ts';
import { createGap } from '../service/deletion/gaps.ts';
import { createJsonStringGap, listJsonProbes } from '../service/deletion/json-strings.ts';
import { findUndecidedGaps } from '../service/deletion/location-gaps.ts';
import { applyLogSources, createLogSourceGap } from '../service/deletion/log-sources.ts';
import { DeletionSearchPlan } from '../service/deletion/search-plan.ts';
import { SupersededMatchFilter } from '../service/deletion/superseded-matches.ts';
import type { DeletionCriteria } from '../service/deletion/traces-to-delete.ts';
import { canMissingDataPreventMatch } from '../service/partial-match.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { computeFingerprint, type Fingerprint } from '../store/blocks/fingerprint.ts';
import type { BlockScope } from '../store/blocks/scope-table.ts';
import { CorruptionError, ignoreCorruption } from '../store/storage-errors.ts';
import { BackupError } from './backup-error.ts';
import type { BackupReader } from './backup-reader.ts';
import { mayContainTraces } from './trace-filter.ts';

/** The second pass holds its traces in memory. */
const candidatesPerPass = 50_000;
const candidateBytesMax = 1_024 * MiB;

export interface BackupSearchOptions extends DeletionCriteria {
  readonly visibility: Visibility;
  /** The key of `--redact-hash`, if the operator has provided it. */
  readonly hashKey: Uint8Array | null;
  readonly onProgress: (text: string) => void;
}

export interface BackupMatch {
  readonly tenant: string;
  readonly traceId: string;
  readonly spans: number;
  readonly matching: number;
}

/** Throws BackupError if a backup cannot be searched for this condition. */
export function assertSearchable({ traces }: Query): void {
  if (!hasOnlySpanConditions(traces) || canMissingDataPreventMatch(traces))
    throw new BackupError(
      'nothing was deleted, because --backup requires a condition on a single span, such as user.id=4711, whose attributes are neither negated, nor prefixed with span., resource. or event., nor named like a column such as failed: a backup can have part of a trace',
    );
}

export async function searchBackup(
  backup: BackupReader,
  options: BackupSearchOptions,
): Promise<{ readonly matches: readonly BackupMatch[]; readonly gaps: readonly DeletionGap[] }> {
  const { time, visibility, onProgress } = options;
  const files = await backup.listFiles();
  const plan = await createPlan(files, options);
  const corruptFiles = new Set<string>();
  const scan = async (
    selected: readonly BackupFile[],
    label: string,
    visit: (block: BlockReader) => void,
  ): Promise<void> => {
    for await (const file of readAhead(selected)) {
      onProgress(`${label} ${backup.location}: entry ${file.first} of ${files.at(-1)?.last}`);
      try {
        for await (const { kind, payload } of (await openBackupFile(file, null)).entries)
          if (kind === 'block') visit(new BlockReader(payload, realCodec));
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        corruptFiles.add(file.name);
      }
    }
  };
  const candidates = new Set<Fingerprint>();
  const isCandidate = compileCandidateTest(includePlaceholderSpans(plan.possibleTraces));
  const probes = listJsonProbes(options.query.traces).map(({ key, anyValue, tests }) => ({
    hasKey: compileSpanCondition(anyValue),
    tests: tests.map((spans) => ({ key, spans, traceIds: new Set<string>() })),
  }));
  // A key is rarely inside JSON, so most of a long list of values is never compiled.
  const matchers = new Map<SpanCondition, SpanMatcher>();
  await scan(files, 'searching', (block) =>
    runSync(
      visitBlockSpans(block, visibility.select('both'), (span) => {
        if (isCandidate(span)) candidates.add(computeFingerprint(span.bytes, span.fields.traceIdOffset));
        const { scope, bytes, fields } = span;
        if (fields.startNs < time.fromNs || fields.startNs > time.toNs) return;
        for (const { hasKey, tests } of probes)
          for (const { spans, traceIds } of hasKey.forScope(scope).matches(bytes, fields) ? tests : []) {
            const matcher = matchers.getOrInsertComputed(spans, () => compileSpanCondition(spans));
            if (traceIds.size <= limits.deletionTracesMax && matcher.forScope(scope).matches(bytes, fields))
              traceIds.add(formatTraceKey(span));
          }
      }),
    ),
  );
  const matches: BackupMatch[] = [];
  const checkUnknown = plan.createUnknownCheck(time);
  const selection = applyLogSources(plan.query.traces, options);
  const supersededMatches = new SupersededMatchFilter(selection, time);
  const undecidedIds: string[] = [];
  let logSourceGap: DeletionGap | null = null;
  for (const pending = [...candidates]; pending.length > 0;) {
    const batch = new Set(pending.splice(0, candidatesPerPass));
    const traces = new Map<string, SpanSlice[]>();
    let bytesRead = 0;
    const collect = (span: StoredSpan): void => {
      const [key, { scope, bytes, fields }] = [formatTraceKey(span), span];
      const slices = traces.getOrInsert(key, []);
      slices.push(copySpan(copyScope(scope), bytes, fields));
      bytesRead += fields.end - fields.start + scope.resourceBytes.length;
      if (bytesRead > candidateBytesMax)
        throw new BackupError(
          `nothing was deleted, because the traces that may match in ${backup.location} are too large: use a narrower condition`,
        );
    };
    await scan(await selectFiles(files, batch), 'reading the matches in', (block) => {
      if (block.mayContainAny({ hasFingerprint: (trace) => batch.has(trace) }))
        runSync(visitSelectedTraces(block, visibility.select('both'), (trace) => batch.has(trace), collect));
    });
    const tallies = new TraceTallies(selection, time, traces.size);
    const sourceTallies = new TraceTallies(includePlaceholderSpans(plan.query.traces), time, traces.size);
    for (const [row, [key, slices]] of [...traces].entries()) {
      const [traceId, tenant, spans] = [
        key.slice(0, 2 * traceIdBytes),
        key.slice(2 * traceIdBytes),
        runSync(assembleTrace(slices)),
      ];
      for (const each of [tallies, sourceTallies])
        runSync(visitEachSpan(spans, (scope, bytes, fields) => each.add(row, scope, bytes, fields)));
      if (tallies.isMatch(row) && runSync(supersededMatches.isUndecided(spans))) undecidedIds.push(traceId);
      else if (tallies.isMatch(row))
        matches.push({ tenant, traceId, spans: tallies.countSpans(row), matching: tallies.countMatchingSpans(row) });
      else if (sourceTallies.isMatch(row)) logSourceGap ??= createLogSourceGap(traceId);
      else runSync(checkUnknown(traceId, spans));
    }
  }
  const matchedKeys = new Set(matches.map(({ traceId, tenant }) => traceId + tenant));
  const jsonGaps = probes
    .flatMap(({ tests }) => tests)
    .flatMap(({ key, spans, traceIds }) => {
      const [missedKey] = traceIds.difference(matchedKeys);
      return missedKey === undefined ? [] : createJsonStringGap(key, spans, missedKey.slice(0, 2 * traceIdBytes));
    });
  return {
    matches,
    gaps: [
      ...[
        ...plan.gaps,
        ...jsonGaps,
        ...findUndecidedGaps(undecidedIds),
        ...(logSourceGap === null ? [] : [logSourceGap]),
      ].map((gap) => qualifyGap(gap, backup.location)),
      ...findFileGaps(corruptFiles, backup.location),
    ],
  };
}

/** The trace ID, followed by the tenant. */
const formatTraceKey = ({ scope, bytes, fields: { traceIdOffset } }: StoredSpan): string =>
  bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes) + readTenant(scope);

const scopeCopies = new WeakMap<BlockScope, BlockScope>();

/** A scope is a view of its whole frame. */
function copyScope(scope: BlockScope): BlockScope {
  return scopeCopies.getOrInsertComputed(scope, () => ({
    resourceBytes: new Uint8Array(scope.resourceBytes),
    scopeBytes: new Uint8Array(scope.scopeBytes),
  }));
}

/** The header of the newest file has the cluster's redaction rules, but not its key. */
async function createPlan(
  files: readonly BackupFile[],
  { query, hashKey }: BackupSearchOptions,
): Promise<DeletionSearchPlan> {
  let base = null;
  for (const file of files.toReversed())
    if ((base = await readFileBase(file).catch(ignoreCorruption(null))) !== null) break;
  const { policy, preUpgradeIndex, preUpgradeRedactions } = base?.facts?.policy ?? {};
  const noRules = { remove: [], hash: [], cards: false, prompts: false };
  // The plan uses a key only if its rules hash something.
  const withKey = hashKey && { ...noRules, ...policy?.redaction, hash: ['*'], hashKey };
  const { keyFingerprint } = describeRedaction(withKey);
  const recordedRules = [policy?.redaction ?? [], preUpgradeRedactions ?? []].flat();
  const mayLackStamps = (preUpgradeIndex ?? (policy === undefined ? 0 : Infinity)) >= (files[0]?.first ?? 1);
  const preUpgradeRules = recordedRules.map((rules) => ({
    ...rules,
    hashKey: rules.keyFingerprint === keyFingerprint ? hashKey : null,
  }));
  return new DeletionSearchPlan(query, withKey, mayLackStamps ? preUpgradeRules : null, '');
}

/** Selects the spans that match by themselves, and the log records that can contribute to a match. */
function compileCandidateTest(condition: TraceCondition): (span: StoredSpan) => boolean {
  const listSpanConditions = (node: TraceCondition): SpanCondition[] =>
    'operands' in node ? node.operands.flatMap(listSpanConditions) : 'spans' in node ? [node.spans] : [];
  const records = toRecordCondition(condition);
  const spanMatcher = compileSpanCondition({ kind: 'or', operands: listSpanConditions(condition) });
  const recordMatcher = records && compileSpanCondition(toStoredRecordCondition(records));
  return ({ scope, bytes, fields }) =>
    (isRecordScope(scope) ? recordMatcher : spanMatcher)?.forScope(scope).matches(bytes, fields) === true;
}

async function selectFiles(files: readonly BackupFile[], traces: ReadonlySet<Fingerprint>): Promise<BackupFile[]> {
  const check = async (file: BackupFile): Promise<BackupFile[]> => {
    const fingerprints = await file.readFingerprints?.().catch(ignoreCorruption(undefined));
    return fingerprints === undefined ||
      mayContainTraces(fingerprints, { hasFingerprint: (trace) => traces.has(trace) })
      ? [file]
      : [];
  };
  const selected: BackupFile[] = [];
  for await (const result of mapAhead(files, check, ({ bytes = 0 }) => bytes / 16)) selected.push(...result);
  return selected;
}

function qualifyGap(gap: DeletionGap, location: string): DeletionGap {
  const hint =
    gap.reason === 'hashed-attribute'
      ? ' To search a backup for a hashed value, pass the key with --redact-key-file.'
      : '';
  return gap.mayRemainReadable ? { ...gap, message: `In ${location}: ${gap.message}${hint}` } : gap;
}

function findFileGaps(names: ReadonlySet<string>, location: string): DeletionGap[] {
  const message = `Part of ${location} is damaged, and was not searched: ${[...names].slice(0, 3).join(', ')}. Run \`quorate backup verify\`, repair the backup, and repeat the deletion.`;
  return names.size === 0 ? [] : [createGap('backup-not-searched', [...names], message)];
}
