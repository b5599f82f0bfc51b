/** `quorate trace get`: prints one trace as a tree, or its spans or log records as OTLP JSON. */
import { countShorterThan } from '../../../common/duration-histogram.ts';
import { formatPercentileRank, minBaselineCalls } from '../../../common/format.ts';
import type { OperationBaseline } from '../../../common/api-types.ts';
import { selectGaps } from '../../../common/gaps.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { createChoiceSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { streamLogsJson, streamTracesJson } from '../../../otlp/json/json-encode.ts';
import { isPlaceholder } from '../../../otlp/logs/placeholder.ts';
import { joinRecords } from '../../../otlp/logs/record-joiner.ts';
import { restoreLogs } from '../../../otlp/logs/restore-logs.ts';
import { iterateSpans, type DecodedSpan } from '../../../otlp/read-trace.ts';
import { runSync } from '../../../platform/executor.ts';
import { formatQuery } from '../../../query/language/format-query.ts';
import { spanKinds } from '../../../query/language/keywords.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { fetchTrace } from '../../client/fetch-trace.ts';
import { formatGapWarning, isFailureGap, omitCellGaps } from '../../output/gap-report.ts';
import { printAll } from '../../output/print.ts';
import { sanitizeForTerminal, shouldUseColor } from '../../output/terminal-text.ts';
import { consistencySetting, jsonFormatSetting } from './query-settings.ts';
import { renderTrace } from './trace-tree.ts';
import { parseTraceIdArgument, traceIdArgs } from './trace-id-argument.ts';

const defaultWidth = 120;

export const traceGetSettings = defineSettings({
  ...connectionSettings,
  consistency: consistencySetting,
  format: createChoiceSetting(
    ['tree', 'json', 'logs'],
    'tree',
    'Output format: `tree` for a readable span tree, `json` for the spans as OTLP JSON, or `logs` for the log records as OTLP JSON.',
  ),
  json: jsonFormatSetting,
});

export const traceGet = defineClientCommand({
  command: 'get <trace-id>',
  describe: 'Show a trace',
  args: traceIdArgs,
  settings: traceGetSettings,
  run: async ({ url, consistency, format, json }, argv) => {
    const traceId = parseTraceIdArgument(argv);
    await showTrace(url, { traceId, consistency, format: json && format === 'tree' ? 'json' : format });
  },
});

export interface ShowTraceOptions {
  /** 32 hex digits. */
  readonly traceId: string;
  readonly consistency: 'linearizable' | 'stale' | null;
  readonly format: 'tree' | 'json' | 'logs';
}

/** Fetches and prints a trace. Sets the exit code to 1 if part of the archive is unreadable. Throws CommandError. */
export async function showTrace(url: string, { traceId, consistency, format }: ShowTraceOptions): Promise<void> {
  const { trace, gaps } = await fetchTrace(url, {
    traceId,
    consistency,
    includesRecords: format !== 'json',
  });
  const replicationWarning = formatGapWarning(selectGaps(gaps, 'unreplicated'), 'trace');
  if (replicationWarning !== null) process.stderr.write(`${replicationWarning}\n`);
  const storageGaps = omitCellGaps(gaps).filter(({ kind }) => kind !== 'unreplicated');
  const incompleteWarning = formatGapWarning(storageGaps, 'trace');
  if (gaps.some(isFailureGap)) process.exitCode = 1;
  if (format !== 'tree') {
    const options = { includesProvenance: true };
    const chunks =
      format === 'json' ? streamTracesJson(trace, options) : streamLogsJson(runSync(restoreLogs(trace)), options);
    if (await printAll(chunks)) await printAll(['\n']);
    // Written to stderr, because programs parse stdout.
    if (incompleteWarning !== null) process.stderr.write(`${incompleteWarning}\n`);
    return;
  }
  const color = shouldUseColor(process.stdout);
  const width = process.stdout.columns ?? defaultWidth;
  const [joinedTrace = trace] = runSync(joinRecords([trace]));
  const tree = renderTrace(joinedTrace, { width, color });
  await printAll([`${tree}\n`]);
  const comparison = await compareWithBaseline(url, joinedTrace, consistency);
  await printAll([
    comparison === null ? '' : `\n${comparison}\n`,
    incompleteWarning === null ? '' : `\n${incompleteWarning}\n`,
  ]);
}

/** The baseline is optional, so it must not delay the command for long. */
const baselineTimeoutMs = 1_000;

/**
 * Compares the root span of `trace` (TracesData bytes) with similar calls. Returns null if no baseline is available.
 */
async function compareWithBaseline(url: string, trace: Uint8Array, consistency: string | null): Promise<string | null> {
  const root = findEarliestRoot(trace);
  if (root === null) return null;
  const { name, kind, startTimeUnixNano: startNs, endTimeUnixNano: endNs } = root;
  const service = root.resource.serviceName;
  const operationFilter = {
    kind: 'and',
    operands: [
      { kind: 'service', test: { kind: 'equals', text: service } },
      { kind: 'operation', test: { kind: 'equals', text: name } },
    ],
  } as const;
  const queryText = formatQuery({ traces: { kind: 'some', spans: operationFilter }, lastMs: null });
  const path = `/api/v1/usual${formatQueryString({ q: queryText, at: String(startNs).padStart(17, '0'), consistency })}`;
  try {
    const response = await fetchJson(url, path, { signal: AbortSignal.timeout(baselineTimeoutMs) });
    const { operations } = response as { readonly operations: readonly OperationBaseline[] };
    // `to` is the destination address of the calls, or '' if they have none.
    const baseline = operations.find((candidate) => candidate.kind === spanKinds[kind] && candidate.to === '');
    if (baseline === undefined || baseline.calls < minBaselineCalls) return null;
    const percentileRank = formatPercentileRank(
      countShorterThan(baseline.fineDurations, Number(endNs - startNs)),
      baseline.calls,
    );
    return `${sanitizeForTerminal(`${service} ${name}`)} was ${percentileRank}.`;
  } catch {
    // The trace is useful without the comparison.
    return null;
  }
}

function findEarliestRoot(trace: Uint8Array): DecodedSpan | null {
  let root: DecodedSpan | null = null;
  for (const span of iterateSpans(trace)) {
    const isRoot = /^0*$/.test(span.parentSpanId) || span.parentSpanId === span.spanId;
    if (isRoot && !isPlaceholder(span) && (root === null || span.startTimeUnixNano < root.startTimeUnixNano))
      root = span;
  }
  return root;
}
