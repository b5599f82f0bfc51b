/**
 * Compares the deployment with the model. A safety violation (wrong, lost or deleted data in a successful response)
 * throws immediately. A difference that background work may still resolve is returned as pending, and fails the test
 * only if it persists.
 */
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { defaultTenant, formatTenantHeader } from '../../src/common/tenants.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { toTraceKey } from '../support/trace-keys.ts';
import { hasMultipleTenants } from './configurations.ts';
import { check, type Context, formatResponse, waitUntil } from './context.ts';
import { type Cell, isRunning } from './deployment.ts';
import type { ModelSpan } from './model.ts';
import { formatTrace, getTenant, isRedacted, listSecrets, logRecordOnlyAttribute, toItemId } from './workload.ts';

interface OtlpSpan {
  readonly spanId: string;
  /** Only in a log record. */
  readonly body?: { readonly stringValue?: string };
  readonly attributes?: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
}

interface OtlpResource {
  readonly quorateTenant?: string;
  readonly quorateWriter?: string;
  readonly scopeSpans?: readonly { readonly spans: readonly OtlpSpan[] }[];
  readonly scopeLogs?: readonly { readonly logRecords: readonly OtlpSpan[] }[];
}

interface OtlpTrace {
  readonly resourceLogs?: readonly OtlpResource[];
  readonly resourceSpans?: readonly OtlpResource[];
}

type ServedSpan = OtlpSpan & { readonly tenant: string; readonly writer: string | null };

const listServed = (resources: readonly OtlpResource[]): ServedSpan[] =>
  resources.flatMap(
    ({ quorateTenant: tenant = defaultTenant, quorateWriter: writer = null, scopeSpans = [], scopeLogs = [] }) =>
      [...scopeSpans.flatMap(({ spans }) => spans), ...scopeLogs.flatMap(({ logRecords }) => logRecords)].map(
        (span) => ({
          ...span,
          tenant,
          writer,
        }),
      ),
  );

/** The access scope of a lookup. */
interface Reader {
  readonly tenants: readonly string[];
  /** If set, the client is restricted to this service. */
  readonly service?: 'payment';
}

interface ClusterStatus {
  readonly leader: string | null;
  readonly lastIndex: number;
  readonly appliedIndex: number;
  /** `uncopied` counts the spans that a member has acknowledged in `ap` mode but not yet replicated. */
  readonly members: readonly { readonly id: string; readonly uncopied: { readonly spans: number } | null }[];
  readonly archive: { readonly archivedTo: number } | null;
}

const formatSpan = ({ trace, spanId, service, storedHour, isRecord }: ModelSpan): string =>
  `${isRecord ? 'record of ' : ''}span ${spanId} of ${formatTrace(trace)} (${service}, stored in hour ${storedHour})`;

/** The log keeps a held trace, and everything after it, while the archive cannot supply that trace (rule J10). */
const mayPauseRetention = ({ corruption, model }: Context): boolean =>
  corruption !== null && [...model.holds].some(corruption.affects);

function checkAttributes({ configuration }: Context, span: ModelSpan, { attributes = [], body }: OtlpSpan): void {
  if (span.isRecord && !configuration.redactsPrompts)
    check(body?.stringValue === span.marker, `${formatSpan(span)} is served with the body ${JSON.stringify(body)}`);
  for (const [key, sent] of Object.entries(span.attributes)) {
    const served = attributes.find((attribute) => attribute.key === key)?.value.stringValue;
    if (isRedacted(key, span, configuration))
      check(served !== sent, `${formatSpan(span)}: ${key} is served unredacted`);
    else
      check(
        served === sent,
        `${formatSpan(span)}: ${key} was sent as ${sent.slice(-40)}, but is served as ${served?.slice(-40)}`,
      );
  }
}

async function compareTrace(
  context: Context,
  traceId: string,
  { tenants, service }: Reader,
  readsRecords: boolean,
): Promise<string | null> {
  const { configuration, corruption, deployment, model } = context;
  const [client, tenant] = [service === undefined ? 'admin' : 'payment-admin', formatTenantHeader(tenants)] as const;
  const response = await deployment.request(`/api/v1/traces/${traceId}${readsRecords ? '/logs' : ''}`, {
    client,
    tenant,
  });
  const lookup = `the lookup of ${readsRecords ? 'the records of ' : ''}${formatTrace(traceId)} in ${tenant} at ${deployment.url}`;
  const isAffected = corruption?.affects(traceId) === true;
  if (response.status !== 200 && response.status !== 404) {
    // The archived copy of a held trace has the trace ID in its file name, which errors mask for restricted clients.
    const masked = service === undefined && !hasMultipleTenants(configuration) ? /\.\w+$/ : /(?:[\da-f]{32})?\.\w+$/;
    const mentionsCorruptFile = isAffected && response.text.includes(basename(corruption.path).replace(masked, ''));
    if (mentionsCorruptFile) context.cover('lookup names a corrupt file');
    return mentionsCorruptFile ? null : `${lookup} fails with ${formatResponse(response)}`;
  }

  const { resourceSpans = [], resourceLogs = [] } = JSON.parse(response.text) as OtlpTrace;
  const served = listServed(readsRecords ? resourceLogs : resourceSpans);
  const spans = model.spans.filter(
    (span) =>
      span.trace.startsWith(traceId) &&
      tenants.includes(getTenant(span)) &&
      span.service === (service ?? span.service) &&
      (span.isRecord === true) === readsRecords,
  );
  const isCopyOf = (copy: ServedSpan, span: ModelSpan): boolean =>
    copy.spanId === span.spanId && copy.tenant === getTenant(span);
  for (const copy of served)
    check(
      spans.some((span) => isCopyOf(copy, span)),
      `${lookup} returns span ${copy.spanId} of the tenant ${copy.tenant}, which was never sent or is not visible to ${client}`,
    );
  const isPartial = /archive-unreachable|faulty-file/.test(String(response.headers['quorate-gaps']));
  let pending: string | null = null;
  for (const span of spans) {
    const [copy, duplicate] = served.filter((item) => isCopyOf(item, span));
    check(duplicate === undefined, `${lookup} returns ${formatSpan(span)} twice`);
    if (copy !== undefined) {
      check(span.state !== 'deleted', `${lookup} returns the deleted ${formatSpan(span)}`);
      check(
        copy.writer === span.writer,
        `${lookup} names ${copy.writer} instead of ${span.writer} as the writer of ${formatSpan(span)}`,
      );
      checkAttributes(context, span, copy);
      if (span.state === 'expired' && !isAffected && !mayPauseRetention(context))
        pending = `${lookup} returns the expired ${formatSpan(span)}`;
    } else if (span.state === 'stored' && !(isPartial && isAffected && !span.isInLog)) {
      pending = `${lookup} returns ${response.status} without ${formatSpan(span)}`;
      // In mode ap, a recent span reaches the other nodes only eventually.
      check(isPartial || (configuration.mode === 'ap' && span.storedHour === model.hour), pending);
    }
  }
  return pending;
}

/** Compares each tenant's search for all traces and for all traces with log records, with or without the archive. */
export async function compareSearch(context: Context, includesArchive: boolean): Promise<string | null> {
  for (const tenant of context.configuration.tenants)
    for (const findsRecords of [false, true]) {
      const pending = await compareSearchFor(context, tenant, includesArchive, findsRecords);
      if (pending !== null) return pending;
    }
  return null;
}

async function compareSearchFor(
  context: Context,
  tenant: string,
  includesArchive: boolean,
  findsRecords: boolean,
): Promise<string | null> {
  const { configuration, deployment, model } = context;
  const isSought = (span: ModelSpan): boolean =>
    getTenant(span) === tenant && (span.isRecord === true) === findsRecords;
  const returned = new Set<string>();
  const search = `a search ${findsRecords ? 'for records ' : ''}${includesArchive ? 'of the archive' : 'of the log'} in ${tenant} at ${deployment.url}`;
  for (let after: string | null = ''; after !== null;) {
    const query = `limit=1000${includesArchive ? '' : '&archive=false'}${after && `&after=${encodeURIComponent(after)}`}`;
    const response = await deployment.request(
      `/api/v1/traces?${query}${findsRecords ? `&q=${logRecordOnlyAttribute}%3D*` : ''}`,
      {
        tenant,
      },
    );
    if (response.status !== 200) return `${search} fails with ${formatResponse(response)}`;
    const page = JSON.parse(response.text) as { traces: { traceId: string }[]; next: string | null };
    for (const { traceId } of page.traces) returned.add(toTraceKey({ tenant, traceId }));
    after = page.next;
  }
  const sent = model.listTraces(isSought);
  for (const trace of returned) {
    check(sent.includes(trace), `${search} returns ${formatTrace(trace)}, although nothing that matches was sent`);
    check(!model.deleted.has(trace), `${search} returns the deleted trace ${formatTrace(trace)}`);
  }
  const isAffected = (trace: string): boolean => context.corruption?.affects(trace) === true;
  const missing = model
    .listTraces((span) => isSought(span) && span.state === 'stored' && (includesArchive || span.isInLog))
    .find((trace) => !returned.has(trace) && !(includesArchive && isAffected(trace)));
  if (missing !== undefined) {
    const pending = `${search} does not return ${formatTrace(missing)}`;
    check(configuration.mode === 'ap', pending);
    return pending;
  }
  const allowed = model.listTraces(
    (span) => isSought(span) && span.state !== 'expired' && (includesArchive || model.isWithinRetention(span)),
  );
  const extra = [...returned].find((trace) => !allowed.includes(trace) && !isAffected(trace));
  return extra === undefined || mayPauseRetention(context)
    ? null
    : `${search} returns the expired trace ${formatTrace(extra)}`;
}

/** Returns the held traces of all tenants in the cell, or null if a request fails. */
export async function listHolds({ configuration, deployment }: Context, cell: Cell): Promise<Set<string> | null> {
  const traces = new Set<string>();
  for (const tenant of configuration.tenants) {
    const { status, text } = await deployment.request('/api/v1/cluster/holds', {
      url: deployment.getCellUrl(cell),
      tenant,
    });
    if (status !== 200) return null;
    for (const { traceId } of (JSON.parse(text) as { holds: { traceId: string }[] }).holds)
      traces.add(toTraceKey({ tenant, traceId }));
  }
  return traces;
}

/** A hold must be in force in every cell, because later spans of the trace can reach any of them. */
async function compareHolds(context: Context): Promise<string | null> {
  if (!context.configuration.hasArchive) return null;
  const format = (holds: ReadonlySet<string>): string => `[${[...holds].toSorted().map(formatTrace).join(' ')}]`;
  const expected = format(context.model.holds);
  for (const cell of context.deployment.cells) {
    const holds = await listHolds(context, cell);
    if (holds === null) return `cell ${cell.name} cannot list its holds`;
    if (format(holds) !== expected) return `cell ${cell.name} lists the holds ${format(holds)} instead of ${expected}`;
  }
  return null;
}

/** Compares everything that clients can read. */
export async function compareReads(context: Context): Promise<string | null> {
  const { configuration, model } = context;
  const results: (string | null)[] = [];
  const { tenants } = configuration;
  // A tenant also looks up the IDs that only other tenants use.
  const readers: Reader[] = tenants.map((tenant) => ({ tenants: [tenant] }));
  if (hasMultipleTenants(configuration)) readers.push({ tenants: tenants.slice(0, 2) });
  if (configuration.hasAuth) readers.push({ tenants, service: 'payment' });
  for (const reader of readers)
    for (const traceId of model.listTraceIds())
      for (const readsRecords of [false, true])
        results.push(await compareTrace(context, traceId, reader, readsRecords));
  results.push(await compareSearch(context, false), await compareHolds(context));
  return results.find((pending) => pending !== null) ?? null;
}

async function readStatus({ deployment }: Context, url: string): Promise<ClusterStatus | null> {
  const { status, text } = await deployment.request('/api/v1/cluster', { url });
  return status === 200 ? (JSON.parse(text) as ClusterStatus) : null;
}

/** Waits until the running nodes of each cell have a leader among them, and have all applied the same log. */
export async function waitForReplication(context: Context): Promise<void> {
  for (const cell of context.deployment.cells)
    await waitUntil(context, async () => {
      const nodes = cell.nodes.filter(isRunning);
      const statuses = await Promise.all(nodes.map(({ http }) => readStatus(context, http)));
      const lastIndex = Math.max(...statuses.map((status) => status?.lastIndex ?? 0));
      const isReplicated = statuses.every(
        (status, index) =>
          status?.appliedIndex === lastIndex &&
          nodes.some(({ id }) => id === status.leader) &&
          !status.members.some(({ id, uncopied }) => id === nodes[index]?.id && (uncopied?.spans ?? 0) > 0),
      );
      return isReplicated ? null : `the nodes of cell ${cell.name} have not applied the same log`;
    });
}

/** The Parquet files must contain every span and record from an earlier hour, and none that is deleted or expired. */
export async function compareArchiveFiles(context: Context): Promise<string | null> {
  const { configuration, corruption, deployment, model } = context;
  if (!configuration.hasArchive) return null;
  // An item is `written` if any file contains it, and `recorded` if the cluster has also committed that file.
  const [written, recorded] = [new Set<string>(), new Set<string>()];
  const sentWriters = new Map(model.spans.map((span) => [toItemId(span), span.writer]));
  for (const cell of deployment.cells) {
    const archivedTo = (await readStatus(context, deployment.getCellUrl(cell)))?.archive?.archivedTo ?? 0;
    for (const { path, writers, epoch, lastIndex } of await cell.archive.list())
      for (const [itemId, writer] of writers) {
        check(
          writer === sentWriters.get(itemId),
          `${path} has ${itemId} with the writer ${writer}, which did not send it`,
        );
        written.add(itemId);
        if (lastIndex <= archivedTo || cell.archive.inheritedEpochs.has(epoch)) recorded.add(itemId);
      }
  }
  for (const span of model.spans) {
    const { archive, state, trace } = span;
    // The log can outlive the archive, and a hold can be placed after the file has expired.
    const isDue = state === 'stored' && archive !== null && model.hour < archive.keptUntilHour;
    if (isDue && !recorded.has(toItemId(span))) return `${formatSpan(span)} is not in the archive`;
    const mustBeGone = (state === 'deleted' || state === 'expired') && corruption?.affects(trace) !== true;
    if (mustBeGone && written.has(toItemId(span))) return `the ${state} ${formatSpan(span)} is in the archive`;
  }
  return null;
}

/** Checks that no file in the directory contains deleted or redacted data. */
export async function checkDirectory({ configuration, model }: Context, directory: string): Promise<void> {
  if (!existsSync(directory)) return;
  const forbidden = new Map<string, string>();
  for (const span of model.spans) {
    if (span.state === 'deleted') forbidden.set(span.marker, `the deleted ${formatSpan(span)}`);
    for (const secret of listSecrets(span, configuration)) forbidden.set(secret, `the redacted value ${secret}`);
  }
  const [leaked] = await findStoredKeywords(directory, [...forbidden.keys()]);
  check(leaked === undefined, `${directory} contains ${forbidden.get(leaked ?? '')}`);
}

/** Waits until the gateway, if there is one, reaches every cell again. */
export async function waitForGateway(context: Context): Promise<void> {
  await waitUntil(context, async () => {
    const response = await context.deployment.request('/api/v1/traces?limit=1');
    return response.status === 200 ? null : `a search fails with ${formatResponse(response)}`;
  });
}
