/** Adapters that search and read the traces of a running Jaeger, Tempo, Zipkin or Quorate. */
import { z } from 'zod';
import { parseGapFields, parseGapHeaders } from '../../common/gap-encoding.ts';
import { anyTenant, defaultTenant } from '../../common/tenants.ts';
import { checkServerVersion } from '../client/server-version.ts';
import { CommandError } from '../command.ts';
import { placeholderKey } from '../../otlp/logs/placeholder.ts';
import { storedRecordsHeader } from '../../otlp/logs/stored-record.ts';
import { makeTag, WireError, WireReader, wireTypes } from '../../otlp/wire.ts';
import type { InputRecord } from './read-records.ts';
import { JsonSplitter } from './split-json.ts';
import { tryParseJson, type SourceClient } from './source-client.ts';
import { tryWalkExport } from './to-otlp.ts';
import { isArchivedGap, selectGaps } from '../../common/gaps.ts';

/** A time range in Unix milliseconds. */
export interface SearchPeriod {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface ListedTrace {
  readonly id: string;
  /** Returns null if the trace no longer exists. */
  readonly read: () => Promise<InputRecord | null>;
}

export interface SourceAdapter {
  readonly name: string;
  /** The tenant that is read, if the store reports that it has tenants. */
  readonly tenant?: string | undefined;
  /** Returns the services that must be searched separately. A null element stands for all services. */
  readonly listServices: () => Promise<readonly (string | null)[]>;
  /** Returns traces with spans in the period: at most `limit`, unless the store paginates. */
  readonly search: (service: string | null, period: SearchPeriod, limit: number) => Promise<readonly ListedTrace[]>;
  readonly isPaginated: boolean;
  /** The shortest period that can be searched. */
  readonly minPeriodMs: number;
}

/**
 * Reports data that the store does not return. The description completes a sentence that starts with the store's name.
 */
type GapListener = (description: string) => void;

const quoratePageSize = 1_000;
const protobufContentType = 'application/protobuf';
const withoutServiceFilter = async (): Promise<readonly null[]> => [null];

const quoratePageSchema = z.object({
  traces: z.array(z.object({ traceId: z.string() })),
  next: z.string().nullable(),
  gaps: z.array(z.string()).default([]),
});
const tenantListSchema = z.object({
  tenants: z.array(z.string()),
  canSelectAny: z.boolean(),
  selected: z.array(z.string()),
});
/** Tempo omits empty fields, so only a strict schema distinguishes an empty result from a proxy's JSON error. */
const tempoResultSchema = z.union([
  z.object({ traces: z.array(z.object({ traceID: z.string() })) }),
  z.strictObject({ metrics: z.unknown().optional(), traces: z.null().optional() }),
]);
const zipkinResultSchema = z.array(z.array(z.object({ traceId: z.string() })));
const createJaegerResultSchema = <Item>(item: z.ZodType<Item>) =>
  z.object({ data: z.array(item).nullable(), errors: z.array(z.never()).nullish() });

/**
 * Returns the adapter for the server, or null if it is not a supported store. Quorate is probed first, because it also
 * serves the APIs of the other stores.
 */
export async function detectSource(client: SourceClient, onGap: GapListener): Promise<SourceAdapter | null> {
  for (const probe of [probeQuorate, probeTempo, probeZipkin, probeJaeger]) {
    const adapter = await probe(client, onGap);
    if (adapter !== null) return adapter;
  }
  return null;
}

async function probeQuorate(client: SourceClient, onGap: GapListener): Promise<SourceAdapter | null> {
  const status = tryParseJson((await client.request('/api/v1/cluster')).body) as { readonly clusterId?: string } | null;
  if (status?.clusterId === undefined) return null;
  await checkServerVersion(client.url, (path) => client.request(path));
  const reportGoneCells = (responseHeaders: Headers): void => {
    for (const { cell } of selectGaps(parseGapHeaders(responseHeaders), 'cell-gone'))
      onGap(`skipped cell ${cell}, whose state is "gone"`);
  };
  /** A large trace has several pages. Concatenated protobuf messages form a single message. */
  const readTrace = async (id: string): Promise<InputRecord | null> => {
    const pages: Buffer[] = [];
    for (let path: string | undefined = `/api/v1/traces/${id}`; path !== undefined;) {
      const response = await client.getOrNull(path, 'application/x-protobuf', { [storedRecordsHeader]: '1' });
      if (response === null) return null;
      pages.push(response.body);
      reportGoneCells(response.headers);
      const gaps = parseGapHeaders(response.headers).filter(
        ({ kind }) => kind !== 'more-pages' && kind !== 'cell-gone',
      );
      if (gaps.length > 0) onGap(`returned only part of trace ${id} (${gaps.map(({ kind }) => kind).join(', ')})`);
      path = /<([^>]*)>\s*;\s*rel="?next"?/.exec(response.headers.get('link') ?? '')?.[1];
    }
    return toRecord(id, 'protobuf', Buffer.concat(pages));
  };
  const listIds = async ({ fromMs, toMs }: SearchPeriod, filter: { readonly q?: string } = {}): Promise<string[]> => {
    const ids: string[] = [];
    const range = {
      from: new Date(fromMs).toISOString(),
      to: new Date(toMs).toISOString(),
      limit: String(quoratePageSize),
    };
    for (let cursor: string | null = ''; cursor !== null;) {
      const query = new URLSearchParams({ ...range, ...filter, ...(cursor === '' ? {} : { after: cursor }) });
      const { value: page, ...response } = await client.fetchList(`/api/v1/traces?${String(query)}`, quoratePageSchema);
      reportGoneCells(response.headers);
      // A source of release 1.2.0 does not search its archive by itself.
      if (parseGapFields(page).some(isArchivedGap)) onGap('has older traces in its archive: upgrade it to import them');
      ids.push(...page.traces.map(({ traceId }) => traceId));
      cursor = page.next;
    }
    return ids;
  };
  return {
    name: 'Quorate',
    tenant: await findQuorateTenant(client),
    listServices: withoutServiceFilter,
    isPaginated: true,
    minPeriodMs: 1,
    search: async (_, period) => {
      // An unfiltered search omits the traces that have only log records.
      const ids = new Set([...(await listIds(period)), ...(await listIds(period, { q: `${placeholderKey}=true` }))]);
      return Array.from(ids, (id) => ({ id, read: () => readTrace(id) }));
    },
  };
}

/** Throws CommandError unless the client reads exactly one tenant, and that is the one that it requested. */
async function findQuorateTenant(client: SourceClient): Promise<string | undefined> {
  const { tenants, canSelectAny, selected } = (await client.fetchList('/api/v1/tenants', tenantListSchema)).value;
  const [tenant, secondTenant] = selected;
  if (tenant === undefined || tenant === anyTenant || secondTenant !== undefined)
    throw new CommandError(
      `the import would merge several tenants of ${client.url}: select one with X-Scope-OrgID in --from-headers, and run the command once for each`,
    );
  if (tenant !== (client.requestedTenant ?? tenant))
    throw new CommandError(
      `the server at ${client.url} ignores X-Scope-OrgID for this client, and would return the tenant "${defaultTenant}": use a token that has "tenants", or remove the header from --from-headers`,
    );
  return canSelectAny || tenants.some((name) => name !== defaultTenant) ? tenant : undefined;
}

async function probeTempo(client: SourceClient, onGap: GapListener): Promise<SourceAdapter | null> {
  const { status, body } = await client.request('/api/echo');
  if (status !== 200 || body.toString().trim() !== 'echo') return null;
  const readTrace = async (id: string): Promise<InputRecord | null> => {
    const v2Response = await client.getOrNull(`/api/v2/traces/${id}`, protobufContentType);
    const response = v2Response ?? (await client.getOrNull(`/api/traces/${id}`, protobufContentType));
    if (response === null) return null;
    const { trace, isPartial } =
      v2Response === null ? { trace: response.body, isPartial: false } : unwrapTrace(v2Response.body);
    if (isPartial || response.status === 206) onGap(`returned only part of trace ${id}`);
    // Tempo can list a trace and then return it without spans.
    const walkedExport = tryWalkExport(trace);
    return walkedExport?.spanCount === 0 && walkedExport.rejected.count === 0 ? null : toRecord(id, 'protobuf', trace);
  };
  return {
    name: 'Tempo',
    listServices: withoutServiceFilter,
    isPaginated: false,
    minPeriodMs: 1_000,
    search: async (_, { fromMs, toMs }, limit) => {
      const period = { start: String(Math.floor(fromMs / 1_000)), end: String(Math.ceil(toMs / 1_000)) };
      const query = new URLSearchParams({ q: '{}', ...period, limit: String(limit), spss: '1' });
      const { value } = await client.fetchList(`/api/search?${String(query)}`, tempoResultSchema);
      return (value.traces ?? []).map(({ traceID: id }) => ({ id, read: () => readTrace(id) }));
    },
  };
}

async function probeZipkin(client: SourceClient): Promise<SourceAdapter | null> {
  if (!Array.isArray(tryParseJson((await client.request('/api/v2/services')).body))) return null;
  return {
    name: 'Zipkin',
    listServices: withoutServiceFilter,
    isPaginated: false,
    minPeriodMs: 1,
    search: async (_, { fromMs, toMs }, limit) => {
      const { body } = await client.fetchList(
        `/api/v2/traces?endTs=${toMs}&lookback=${toMs - fromMs}&limit=${limit}`,
        zipkinResultSchema,
      );
      // Parse the body again, because the validated value lacks the fields that the schema does not name.
      const traces = tryParseJson(body) as z.infer<typeof zipkinResultSchema>;
      return traces.map((spans) => toInlineTrace(spans[0]?.traceId ?? '', Buffer.from(JSON.stringify(spans))));
    },
  };
}

async function probeJaeger(client: SourceClient): Promise<SourceAdapter | null> {
  const result = tryParseJson((await client.request('/api/services')).body);
  if (result === null || typeof result !== 'object' || !('data' in result)) return null;
  return {
    name: 'Jaeger',
    listServices: async () =>
      (await client.fetchList('/api/services', createJaegerResultSchema(z.string()))).value.data ?? [],
    isPaginated: false,
    minPeriodMs: 1,
    search: async (service, { fromMs, toMs }, limit) => {
      const query = new URLSearchParams({
        service: service ?? '',
        start: String(fromMs * 1_000),
        end: String(toMs * 1_000),
        limit: String(limit),
        // Disables Jaeger's clock skew adjustment, which would shift spans.
        raw: 'true',
      });
      const { body, value } = await client.fetchList(
        `/api/traces?${String(query)}`,
        createJaegerResultSchema(z.object({ traceID: z.string() })),
      );
      // The original text is imported, because parsing rounds 64-bit integers.
      const splitter = new JsonSplitter();
      const jsonRecords = [...splitter.add(body), ...splitter.end()];
      return (value.data ?? []).map(({ traceID: id }, index) => {
        const { text, problem } = jsonRecords[index] ?? {};
        return text === undefined || problem !== null ? { id, read: async () => null } : toInlineTrace(id, text);
      });
    },
  };
}

const toRecord = (id: string, format: InputRecord['format'], bytes: Buffer): InputRecord => ({
  format,
  bytes,
  location: `trace ${id}`,
  problem: null,
});

/** Wraps a trace that the search result already contains in full, so that reading it needs no further request. */
const toInlineTrace = (id: string, json: Buffer): ListedTrace => ({ id, read: async () => toRecord(id, 'json', json) });

/** Reads Tempo's TraceByIDResponse: field 1 is the trace, and field 3 is 1 if it was truncated. */
function unwrapTrace(body: Buffer): { readonly trace: Buffer; readonly isPartial: boolean } {
  const result = { trace: body.subarray(0, 0), isPartial: false };
  try {
    for (const reader = new WireReader(body); reader.offset < reader.end;) {
      const tag = reader.readTag();
      if (tag === makeTag(1, wireTypes.bytes)) {
        const length = reader.readLength();
        result.trace = body.subarray(reader.offset, reader.offset + length);
        reader.offset += length;
      } else if (tag === makeTag(3, wireTypes.varint)) result.isPartial = reader.readUint32() === 1;
      else reader.skip(tag);
    }
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    result.isPartial = true;
  }
  return result;
}
