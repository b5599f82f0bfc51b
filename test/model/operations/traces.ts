/** Exports, searches, holds, proofs and the passage of time. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compareArchiveFiles, compareReads, compareSearch, waitForReplication } from '../checks.ts';
import { check, checkStatus, checkSuccess, type Context, formatResponse, waitUntil } from '../context.ts';
import {
  drawRecord,
  drawSpan,
  drawTraceId,
  formatTrace,
  type Span,
  toExportRequest,
  toLogsRequest,
} from '../workload.ts';

export const holdsPath = '/api/v1/cluster/holds';

/**
 * Clock jumps: one archive period, longer than `--retention`, and longer than the short and the long `--archive-keep`
 * rule.
 */
const clockStepsHours = [1, 1, 3, 3, 3, 3, 12 * 24, 12 * 24, 12 * 24, 500 * 24];

export const drawNewTrace = ({ model, random }: Context, offset = 0): string =>
  drawTraceId(random, model.listTraces().length + offset + 1);

/** Exports the spans, or the records, in one request, and retries as an OTLP exporter does. */
export async function send(context: Context, spans: readonly Span[], url: string): Promise<void> {
  const { deployment, model } = context;
  const isLogs = spans[0]?.isRecord === true;
  const body = (isLogs ? toLogsRequest : toExportRequest)(spans, deployment.nowMs);
  const deleted = spans.filter(({ traceId }) => model.deleted.has(traceId)).length;
  await waitUntil(context, async () => {
    const response = await deployment.request(isLogs ? '/v1/logs' : '/v1/traces', { url, body, client: 'writer' });
    if (response.status === 503 || response.status === 0) return `the export fails with ${formatResponse(response)}`;
    checkStatus(response, 200, 'export');
    const { partialSuccess } = JSON.parse(response.text) as { partialSuccess?: Record<string, string> };
    const rejected = Number(partialSuccess?.[isLogs ? 'rejectedLogRecords' : 'rejectedSpans'] ?? 0);
    check(rejected === deleted, `${deleted} items belong to deleted traces, but the response is ${response.text}`);
    return null;
  });
  if (deleted > 0) context.cover(`export of ${isLogs ? 'records' : 'spans'} to a deleted trace`);
  model.export(spans);
}

/**
 * Sends spans of new and existing traces in two requests, so that a trace can be split across cells. Log records follow
 * for new and old spans, and sometimes for a trace without spans.
 */
export async function exportSpans(context: Context): Promise<void> {
  const { configuration, deployment, model, random } = context;
  const existingIds = model.listTraces();
  const traceIds = Array.from({ length: random.between(2, 3) }, (_, index) => drawNewTrace(context, index));
  if (existingIds.length > 0) traceIds.push(random.pick(existingIds));
  // With per-service retention rules, only the gateway can keep a trace in one cell. Otherwise the test picks the
  // cells, so that runs are reproducible.
  const isRouted = deployment.cells.length === 1 || Object.keys(configuration.keepDays).length > 1;
  for (const round of ['first', 'second', 'records'] as const) {
    const spans =
      round === 'records'
        ? drawRecords(context)
        : traceIds.filter(() => round === 'first' || random.below(3) > 0).map((traceId) => drawSpan(random, traceId));
    const cell = isRouted || random.below(4) === 0 ? null : random.pick(deployment.cells);
    if (spans.length === 0) continue;
    const names = spans.map(({ traceId, service }) => `${formatTrace(traceId)}:${service}`);
    context.describe(
      `${round === 'records' ? 'records ' : ''}[${names.join(' ')}]${cell === null ? '' : ` to cell ${cell.name}`}`,
    );
    await send(context, spans, cell === null ? deployment.url : deployment.getCellUrl(cell));
  }
  if (configuration.mode === 'ap') await waitForReplication(context);
}

function drawRecords(context: Context): Span[] {
  const { model, random } = context;
  const usedIds = new Set(model.spans.filter(({ isRecord }) => isRecord).map(({ spanId }) => spanId));
  const owners: Span[] = model.spans.filter(({ spanId }) => !usedIds.has(spanId) && random.below(3) === 0).slice(-3);
  if (random.below(2) === 0) owners.push(drawSpan(random, drawNewTrace(context)));
  return owners.map((span) => drawRecord(random, span));
}

/** Moves the clock of the model and the deployment, without waiting for the work that becomes due. */
export async function skipTime(context: Context, hours = context.random.pick(clockStepsHours)): Promise<void> {
  const { deployment, model } = context;
  context.describe(`+${hours}h`);
  await waitForReplication(context);
  model.advance(hours);
  await deployment.setClock(model.hour);
}

/** Waits until archiving and expiry have caught up with the clock. */
export async function waitForArchivingAndExpiry(context: Context): Promise<void> {
  const { deployment, model } = context;
  // Archiving and expiry each need the log's time to advance by another minute. Small steps keep the age of every span
  // far from `--retention`.
  let minutes = 0;
  await waitUntil(context, async () => {
    minutes = Math.min(minutes + 1.1, 20);
    await deployment.setClock(model.hour, minutes);
    // The cheap comparisons come first.
    return (await compareArchiveFiles(context)) ?? (await compareSearch(context, false)) ?? compareReads(context);
  });
  await deployment.setClock(model.hour, minutes + 1.1);
  for (const span of model.spans) {
    const kind = span.isRecord ? 'record' : 'span';
    if (span.state === 'expired') context.cover(`${kind} expired`);
    if (span.state !== 'stored' || span.archive === null || span.isInLog) continue;
    context.cover(
      model.hour < span.archive.keptUntilHour ? `${kind} only in the archive` : `${kind} kept only by a hold`,
    );
  }
}

export async function expire(context: Context): Promise<void> {
  await skipTime(context);
  await waitForArchivingAndExpiry(context);
}

export async function searchArchive(context: Context): Promise<void> {
  await waitUntil(context, () => compareSearch(context, true));
}

/** Returns the stored traces that are not held and not in a corrupt file. */
export const listHoldable = ({ corruption, model }: Context): string[] =>
  model
    .listTraces(({ state }) => state === 'stored')
    .filter((traceId) => !model.holds.has(traceId) && corruption?.affects(traceId) !== true);

export async function hold(context: Context): Promise<void> {
  // Prefer the oldest traces, which are the first to expire without a hold.
  const traceId = context.random.pickSkewed(listHoldable(context));
  context.describe(formatTrace(traceId));
  checkStatus(await context.deployment.request(holdsPath, { body: { traceId, ticket: 'case 1' } }), 200, 'hold');
  context.model.hold(traceId);
}

export async function release(context: Context): Promise<void> {
  const traceId = context.random.pick([...context.model.holds]);
  context.describe(formatTrace(traceId));
  checkStatus(await context.deployment.request(`${holdsPath}/${traceId}`, { method: 'DELETE' }), 200, 'release');
  context.model.release(traceId);
}

/** Returns the traces whose spans are all stored in archive files that have not expired. */
export function listProvable({ model }: Context): string[] {
  const unprovable = model.listTraces(
    ({ state, archive }) => state !== 'stored' || model.hour >= (archive?.keptUntilHour ?? 0),
  );
  return model.listTraces().filter((traceId) => !unprovable.includes(traceId));
}

/** A proof must verify, and must contain every span of the trace, whichever cell has it. */
export async function prove(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  const traceId = random.pick(listProvable(context));
  context.describe(formatTrace(traceId));
  const save = async (name: string, ...args: string[]): Promise<string> => {
    const result = await deployment.run(...args, '--url', deployment.url);
    checkSuccess(result, args.join(' '));
    writeFileSync(join(deployment.directory, name), result.stdout);
    return join(deployment.directory, name);
  };
  const checkpoint = await save('checkpoint', 'checkpoint');
  const proof = await save('proof', 'trace', 'prove', traceId);
  const result = await deployment.run('proof', 'verify', proof, '--checkpoint', checkpoint);
  checkSuccess(result, 'proof verify');
  const spans = model.spans.filter((span) => span.traceId === traceId && !span.isRecord).length;
  const spansInProof = result.stdout.match(/\bwork\b/g)?.length ?? 0;
  check(spansInProof === spans, `the proof shows ${spansInProof} of ${spans} spans: ${result.stdout}`);
}

/** Clients without full administrator rights cannot delete, hold or release. The model does not change. */
export async function attemptUnauthorized(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  const client = random.pick(['anonymous', 'reader', 'writer', 'payment-admin'] as const);
  const traceId = random.pick(model.holds.size > 0 ? [...model.holds] : model.listTraces());
  context.describe(`${client} on ${formatTrace(traceId)}`);
  const requests = [
    ['/api/v1/deletions', { body: { traceId } }],
    ['/api/v1/deletions/found', { body: { where: 'service:cart' } }],
    [holdsPath, { body: { traceId, ticket: 'case 2' } }],
    [`${holdsPath}/${traceId}`, { method: 'DELETE' }],
  ] as const;
  for (const [path, request] of requests)
    checkStatus(await deployment.request(path, { ...request, client }), client === 'anonymous' ? 401 : 403, path);
}
