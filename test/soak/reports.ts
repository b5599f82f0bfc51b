/** Runs long queries and exports on time ranges of any age, in the log and the archive, and checks them with the oracle. */
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { retry, type SendOptions, TransientError } from './deployment.ts';
import type { SoakRun } from './run.ts';
import { listRoundTraces, retentionMs, roundMs, spansPerTrace, tenants, type TraceRef } from './workload.ts';

const reportIntervalMs = 10_000;
/** The range has a fixed length, so that the load does not grow during the run. */
const reportedRounds = 45;

interface StreamLine {
  readonly data?: string;
  readonly error?: { readonly code: string; readonly message: string };
  readonly isComplete?: boolean;
}

export async function reportUntilEnd(run: SoakRun): Promise<void> {
  const { deployment, oracle } = run;
  const random = run.createRandom('reports');
  for (let turn = 0; await run.sleep(reportIntervalMs); turn += 1) {
    const lastRound = Math.floor(run.elapsedMs / roundMs);
    // Every other range is near the point at which spans leave the log.
    const maxAge = turn % 2 === 0 ? lastRound : Math.min(lastRound, (2 * retentionMs) / roundMs);
    const firstRound = lastRound - random.below(maxAge + 1);
    const endRound = Math.min(firstRound + reportedRounds, run.roundCount);
    if (endRound <= firstRound) continue;
    const client = random.pick(tenants);
    const traces = Array.from({ length: endRound - firstRound }, (_, index) =>
      listRoundTraces(client, firstRound + index),
    ).flat();
    const [from = '', to = ''] = [firstRound, endRound].map((round) =>
      new Date(oracle.workload.getRoundTimeMs(round)).toISOString(),
    );
    const request = { client, ...(random.below(4) > 0 && { node: deployment.survivor }) };
    const parameters = `from=${from}&to=${to}`;
    await retry('a long query', () => checkLongQuery(run, traces, parameters, request));
    run.count('long queries');
    await retry('an export of spans', () => checkExport(run, traces, parameters, request));
    run.count('exports of spans');
    if (Date.parse(to) + retentionMs < (deployment.lastStatus?.retention?.trimmedToMs ?? 0))
      run.count('reports on expired spans');
  }
}

/** Call this before a read, and its result afterwards, which returns the allowed number of spans for each trace. */
function beginRead({ oracle }: SoakRun, traces: readonly TraceRef[]): () => { min: number; max: number }[] {
  const before = traces.map((trace) => [oracle.has(trace, 'lookedUp'), oracle.has(trace, 'deleted')]);
  return () =>
    traces.map((trace, position) => {
      const [wasStored, wasDeleted] = before[position] ?? [];
      return {
        min: wasStored === true && !oracle.has(trace, 'deleting') ? spansPerTrace : 0,
        max: wasDeleted === false && oracle.has(trace, 'sent') ? spansPerTrace : 0,
      };
    });
}

/** Throws `TransientError` unless the stream ends with a complete result. */
async function readStream({ deployment }: SoakRun, path: string, request: SendOptions): Promise<StreamLine[]> {
  const { body } = await deployment.send(path, { ...request, accept: 'application/x-ndjson' });
  const texts = String(body).trim().split('\n');
  const lines = texts.map((text) => JSON.parse(text) as StreamLine);
  const { error, isComplete } = lines.at(-1) ?? {};
  const message = `${path} ended with ${texts.at(-1)}`;
  if (error !== undefined && !['unavailable', 'not-ready', 'overloaded'].includes(error.code)) throw new Error(message);
  if (isComplete !== true) throw new TransientError(message);
  return lines;
}

async function checkLongQuery(
  run: SoakRun,
  traces: readonly TraceRef[],
  parameters: string,
  request: SendOptions,
): Promise<void> {
  const [endRead, path] = [beginRead(run, traces), `/api/v1/aggregate?by=operation&timeout=max&${parameters}`];
  const { total } = (await readStream(run, path, request)).at(-1) as AggregateResponse;
  const bounds = endRead();
  const [min = 0, max = 0] = (['min', 'max'] as const).map((end) => bounds.reduce((sum, bound) => sum + bound[end], 0));
  if (total.spans < min || total.spans > max)
    throw new Error(`${path} counted ${total.spans} spans of tenant ${request.client}, expected ${min} to ${max}`);
}

async function checkExport(
  run: SoakRun,
  traces: readonly TraceRef[],
  parameters: string,
  request: SendOptions,
): Promise<void> {
  const { oracle } = run;
  const endRead = beginRead(run, traces);
  const path = `/api/v1/export/spans?format=csv&column=trace_id&column=span_id&column=operation&${parameters}`;
  const csv = (await readStream(run, path, request)).map(({ data = '' }) => data).join('');
  const rows = csv.trim().split(/\r?\n/).slice(1);
  const unexpectedRows = new Set(rows);
  if (unexpectedRows.size < rows.length) throw new Error(`${path} repeats a span`);
  for (const [position, { min, max }] of endRead().entries()) {
    const trace = traces[position] as TraceRef;
    const { length } = oracle.workload
      .listItems(trace, 'spans')
      .filter(({ traceId, spanId, text }) => unexpectedRows.delete(`${traceId},${spanId},${text}`));
    if (length < min || length > max)
      throw new Error(`${path} has ${length} spans of ${oracle.formatTrace(trace)}, expected ${min} to ${max}`);
  }
  if (unexpectedRows.size > 0) throw new Error(`${path} has an altered or foreign span: ${[...unexpectedRows][0]}`);
  run.count('spans in exports', rows.length);
}
