/** Model-based test operations for exports, searches, legal holds, proofs and the passage of time. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseTraceKey, toTraceKey } from '../../support/trace-keys.ts';
import { compareArchiveFiles, compareReads, compareSearch, waitForReplication } from '../checks.ts';
import { check, checkStatus, checkSuccess, type Context, drawCaller, formatResponse, waitUntil } from '../context.ts';
import {
  drawRecord,
  drawSpan,
  drawTraceId,
  formatTrace,
  getTenant,
  type Span,
  toExportRequest,
  toItemId,
  toLogsRequest,
} from '../workload.ts';

export const holdsPath = '/api/v1/cluster/holds';

/**
 * The clock jumps to draw from. 1 hour is one archive period, 3 hours exceed `--retention`, and 12 and 500 days exceed
 * the short and the long `--archive-keep` rule.
 */
const clockStepsHours = [1, 1, 3, 3, 3, 3, 12 * 24, 12 * 24, 12 * 24, 500 * 24];

/** Returns a trace with an unused ID, in a random tenant. */
export const drawNewTrace = ({ configuration, model, random }: Context, offset = 0): string =>
  toTraceKey({
    traceId: drawTraceId(random, model.listTraceIds().length + offset + 1),
    tenant: random.pick(configuration.tenants),
  });

/** Exports the spans, or the records, in one request per tenant. */
export async function send(context: Context, spans: readonly Span[], url: string): Promise<void> {
  for (const [tenant, group] of Map.groupBy(spans, getTenant)) await sendToTenant(context, tenant, group, url);
}

/** Retries as an OTLP exporter does. */
async function sendToTenant(context: Context, tenant: string, spans: readonly Span[], url: string): Promise<void> {
  const { configuration, deployment, model } = context;
  const caller = drawCaller(context, tenant, 'writer');
  const isLogs = spans[0]?.isRecord === true;
  const body = (isLogs ? toLogsRequest : toExportRequest)(spans, deployment.nowMs);
  const deleted = spans.filter(({ trace }) => model.deleted.has(trace)).length;
  await waitUntil(context, async () => {
    const response = await deployment.request(isLogs ? '/v1/logs' : '/v1/traces', { url, body, ...caller });
    if (response.status === 503 || response.status === 0) return `the export fails with ${formatResponse(response)}`;
    checkStatus(response, 200, 'export');
    const { partialSuccess } = JSON.parse(response.text) as { partialSuccess?: Record<string, string> };
    const rejected = Number(partialSuccess?.[isLogs ? 'rejectedLogRecords' : 'rejectedSpans'] ?? 0);
    check(rejected === deleted, `${deleted} items belong to deleted traces, but the response is ${response.text}`);
    return null;
  });
  if (deleted > 0) context.cover(`export of ${isLogs ? 'records' : 'spans'} to a deleted trace`);
  if (
    spans.some(
      ({ trace }) =>
        !model.deleted.has(trace) && model.listTracesWithSameId(trace).some((other) => model.deleted.has(other)),
    )
  )
    context.cover('export with a trace ID that another tenant has deleted');
  model.export(spans, configuration.hasAuth ? caller.client : null);
}

/**
 * Sends spans of new and existing traces in two requests, so that a trace can be split across cells. Tenants reuse each
 * other's trace and span IDs. Log records follow for new and old spans, and sometimes for a trace without spans.
 */
export async function exportSpans(context: Context): Promise<void> {
  const { configuration, deployment, model, random } = context;
  const existing = model.listTraces();
  const traces = Array.from({ length: random.between(2, 3) }, (_, index) => drawNewTrace(context, index));
  if (existing.length > 0) traces.push(random.pick(existing));
  traces.push(...drawSameIdTraces(context, traces));
  // Per-service retention rules need all spans of a trace in one cell, so the gateway must route the exports. Otherwise
  // the test picks the cells itself, so that runs are reproducible.
  const ruleSets = [configuration.keepDays, ...Object.values(configuration.keepDaysByTenant)];
  const isRouted = deployment.cells.length === 1 || ruleSets.some((rules) => Object.keys(rules).length > 1);
  for (const round of ['first', 'second', 'records'] as const) {
    const spans =
      round === 'records'
        ? drawRecords(context)
        : drawSpans(
            context,
            traces.filter(() => round === 'first' || random.below(3) > 0),
          );
    const cell = isRouted || random.below(4) === 0 ? null : random.pick(deployment.cells);
    if (spans.length === 0) continue;
    const names = spans.map(({ trace, service }) => `${formatTrace(trace)}:${service}`);
    context.describe(
      `${round === 'records' ? 'records ' : ''}[${names.join(' ')}]${cell === null ? '' : ` to cell ${cell.name}`}`,
    );
    await send(context, spans, cell === null ? deployment.url : deployment.getCellUrl(cell));
  }
  if (configuration.mode === 'ap') await waitForReplication(context);
}

/** Returns traces of other tenants with the IDs of some of the given traces. */
function drawSameIdTraces({ configuration, random }: Context, traces: readonly string[]): string[] {
  return traces.flatMap((trace) => {
    const { tenant, traceId } = parseTraceKey(trace);
    const others = configuration.tenants.filter((other) => other !== tenant && random.below(3) > 0);
    return others.map((other) => toTraceKey({ tenant: other, traceId }));
  });
}

/** Draws one span for each trace. Some have the span ID of another tenant's span, but different content. */
function drawSpans({ random }: Context, traces: readonly string[]): Span[] {
  const spanIds = new Map<string, string>();
  return traces.map((trace) => {
    const [span, { traceId }] = [drawSpan(random, trace), parseTraceKey(trace)];
    const sharedId = spanIds.get(traceId);
    if (sharedId === undefined) spanIds.set(traceId, span.spanId);
    return sharedId !== undefined && random.below(2) === 0 ? { ...span, spanId: sharedId } : span;
  });
}

function drawRecords(context: Context): Span[] {
  const { model, random } = context;
  const usedIds = new Set(model.spans.filter(({ isRecord }) => isRecord).map(toItemId));
  const owners: Span[] = model.spans
    .filter((span) => !usedIds.has(toItemId({ ...span, isRecord: true })) && random.below(3) === 0)
    .slice(-3);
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
    .filter((trace) => !model.holds.has(trace) && corruption?.affects(trace) !== true);

export async function hold(context: Context): Promise<void> {
  // Prefer the oldest traces, which are the first to expire without a hold.
  const trace = context.random.pickSkewed(listHoldable(context));
  context.describe(formatTrace(trace));
  const { tenant, traceId } = parseTraceKey(trace);
  const request = { body: { traceId, ticket: 'case 1' }, ...drawCaller(context, tenant) };
  checkStatus(await context.deployment.request(holdsPath, request), 200, 'hold');
  context.model.hold(trace);
}

export async function release(context: Context): Promise<void> {
  const trace = context.random.pick([...context.model.holds]);
  context.describe(formatTrace(trace));
  const { tenant, traceId } = parseTraceKey(trace);
  const request = { method: 'DELETE', ...drawCaller(context, tenant) } as const;
  checkStatus(await context.deployment.request(`${holdsPath}/${traceId}`, request), 200, 'release');
  context.model.release(trace);
}

/** Returns the traces whose spans are all stored in archive files that have not expired. */
export function listProvable({ model }: Context): string[] {
  const unprovable = model.listTraces(
    ({ state, archive }) => state !== 'stored' || model.hour >= (archive?.keptUntilHour ?? 0),
  );
  return model.listTraces().filter((trace) => !unprovable.includes(trace));
}

/** A proof must verify, and must contain every span of the trace, whichever cell has it, and none of another tenant. */
export async function prove(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  const trace = random.pick(listProvable(context));
  context.describe(formatTrace(trace));
  const { tenant, traceId } = parseTraceKey(trace);
  const save = async (name: string, ...args: string[]): Promise<string> => {
    const result = await deployment.runInTenant(tenant, ...args, '--url', deployment.url);
    checkSuccess(result, args.join(' '));
    writeFileSync(join(deployment.directory, name), result.stdout);
    return join(deployment.directory, name);
  };
  const checkpoint = await save('checkpoint', 'checkpoint');
  const proof = await save('proof', 'trace', 'prove', traceId);
  const result = await deployment.run('proof', 'verify', proof, '--checkpoint', checkpoint);
  checkSuccess(result, 'proof verify');
  const spans = model.spans.filter((span) => span.trace === trace && !span.isRecord).length;
  const spansInProof = result.stdout.match(/\bwork\b/g)?.length ?? 0;
  check(spansInProof === spans, `the proof shows ${spansInProof} of ${spans} spans: ${result.stdout}`);
}

/**
 * Clients without full administrator rights in the tenant cannot delete, hold or release. The model does not change.
 */
export async function attemptUnauthorized(context: Context): Promise<void> {
  const { configuration, deployment, model, random } = context;
  const trace = random.pick(model.holds.size > 0 ? [...model.holds] : model.listTraces());
  const { tenant, traceId } = parseTraceKey(trace);
  const otherOwners = configuration.tenants
    .filter((other) => other !== tenant)
    .map((other) => `owner-${other}` as const);
  const client = random.pick(['anonymous', 'reader', 'writer', 'payment-admin', ...otherOwners] as const);
  context.describe(`${client} on ${formatTrace(trace)}`);
  const requests = [
    ['/api/v1/deletions', { body: { traceId } }],
    ['/api/v1/deletions/found', { body: { where: 'service:cart' } }],
    [holdsPath, { body: { traceId, ticket: 'case 2' } }],
    [`${holdsPath}/${traceId}`, { method: 'DELETE' }],
  ] as const;
  for (const [path, request] of requests)
    checkStatus(
      await deployment.request(path, { ...request, client, tenant }),
      client === 'anonymous' ? 401 : 403,
      path,
    );
}
