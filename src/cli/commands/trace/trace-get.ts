/** `quorate trace get`: one trace as a tree to read, or as OTLP JSON. */
import { describeFaults } from '../../../common/archive-faults.ts';
import { countShorterThan } from '../../../common/duration-histogram.ts';
import { formatPercentileRank, minBaselineCalls } from '../../../common/format.ts';
import type { OperationBaseline } from '../../../common/api-types.ts';
import { traceGetSettings } from '../../../config/command-flags.ts';
import { streamTracesJson } from '../../../otlp/json/json-encode.ts';
import { iterateSpans, type DecodedSpan } from '../../../otlp/read-trace.ts';
import { invalidTraceIdMessage, extractTraceId } from '../../../otlp/trace-id.ts';
import { formatQuery } from '../../../query/language/format-query.ts';
import { spanKinds } from '../../../query/language/keywords.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson, repairAdvice } from '../../client/fetch-json.ts';
import { fetchTrace } from '../../client/fetch-trace.ts';
import { printAll } from '../../output/print.ts';
import { sanitize, shouldUseColor } from '../../output/terminal-text.ts';
import { renderTrace } from './trace-tree.ts';

const widthWithoutTerminal = 120;
const missingSentences = {
  expired: 'A part of this trace has expired. These are the spans that are left.',
  archive: 'The archive does not answer, and may have more of this trace. Run the command again later.',
};

export const traceGet = defineCommand({
  command: 'get <trace-id>',
  describe: 'Show one trace',
  args: { 'trace-id': 'As any tool shows it: hex digits, a UUID, or a whole traceparent' },
  settings: traceGetSettings,
  run: async ({ url, consistency, format, json }, argv) => {
    const given = String(argv['trace-id']);
    const traceId = extractTraceId(given);
    if (traceId === null) throw new CommandError(`${JSON.stringify(given)} ${invalidTraceIdMessage}.`);
    await showTrace(url, { traceId, consistency, format: json ? 'json' : format });
  },
});

export interface ShownTrace {
  /** 32 hex digits. */
  readonly traceId: string;
  readonly consistency: 'linearizable' | 'stale' | null;
  readonly format: 'tree' | 'json';
}

/** Fetches a trace and prints it. Sets the exit code 1 if a part of the archive could not be read. Throws CommandError. */
export async function showTrace(url: string, { traceId, consistency, format }: ShownTrace): Promise<void> {
  const { trace, missing, skippedFiles } = await fetchTrace(url, {
    traceId,
    consistency,
    notFound:
      consistency === 'stale'
        ? `The node at ${url} has no span of trace ${traceId}. Other nodes may have some: ask without --consistency stale.`
        : `No span of trace ${traceId} was found. Check the trace id; the trace may also have expired. In mode ap, another node may have it already.`,
  });
  const message =
    skippedFiles.length > 0
      ? `A part of this trace may be missing: ${describeFaults(skippedFiles)}. ${repairAdvice}`
      : missing && missingSentences[missing];
  if (missing === 'archive') process.exitCode = 1;
  if (format === 'json') {
    if (await printAll(streamTracesJson(trace))) await printAll(['\n']);
    // This goes to stderr, because programs read stdout.
    if (message !== null) process.stderr.write(`${message}\n`);
    return;
  }
  const colour = shouldUseColor(process.stdout);
  const width = process.stdout.columns ?? widthWithoutTerminal;
  const tree = renderTrace(trace, { width, colour });
  await printAll([`${tree}\n`]);
  const slowness = await slownessSentence(url, trace, consistency);
  await printAll([slowness === null ? '' : `\n${slowness}\n`, message === null ? '' : `\n${message}\n`]);
}

/** Nobody waits longer for it. */
const timeoutMs = 1_000;

/** Compares the root span of `trace` (TracesData bytes) with similar calls. Returns null if no baseline is available. */
async function slownessSentence(url: string, trace: Uint8Array, consistency: string | null): Promise<string | null> {
  const root = firstRoot(trace);
  if (root === null) return null;
  const { name, kind, startTimeUnixNano: startNs, endTimeUnixNano: endNs } = root;
  const service = root.resource.serviceName;
  const operation = {
    kind: 'and',
    of: [
      { kind: 'service', test: { kind: 'equals', text: service } },
      { kind: 'operation', test: { kind: 'equals', text: name } },
    ],
  } as const;
  const q = formatQuery({ traces: { kind: 'some', spans: operation }, lastMs: null });
  const path = `/api/v1/usual${formatQueryString({ q, at: String(startNs).padStart(17, '0'), consistency })}`;
  try {
    const answer = await fetchJson(url, path, { signal: AbortSignal.timeout(timeoutMs) });
    const { operations } = answer as { readonly operations: readonly OperationBaseline[] };
    const usual = operations.find((one) => one.kind === spanKinds[kind] && one.to === '');
    if (usual === undefined || usual.calls < minBaselineCalls) return null;
    const slower = formatPercentileRank(countShorterThan(usual.fineDurations, Number(endNs - startNs)), usual.calls);
    return `${sanitize(`${service} ${name}`)} was ${slower}.`;
  } catch {
    // Nodes before version 0.4.0 do not know.
    return null;
  }
}

function firstRoot(trace: Uint8Array): DecodedSpan | null {
  let root: DecodedSpan | null = null;
  for (const span of iterateSpans(trace)) {
    const isRoot = /^0*$/.test(span.parentSpanId) || span.parentSpanId === span.spanId;
    if (isRoot && (root === null || span.startTimeUnixNano < root.startTimeUnixNano)) root = span;
  }
  return root;
}
