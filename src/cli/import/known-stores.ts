/** How the traces of a running Jaeger, Tempo, Zipkin or Quorate are found and read. */
import { z } from 'zod';
import { makeTag, WireError, WireReader, wireTypes } from '../../otlp/wire.ts';
import type { Piece } from './read-pieces.ts';
import { JsonSplitter } from './split-json.ts';
import { jsonIn, type StoreClient } from './store-client.ts';
import { walk } from './to-otlp.ts';

/** ms since 1970. */
export interface Period {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface FoundTrace {
  readonly id: string;
  /** null if the trace is gone. */
  readonly read: () => Promise<Piece | null>;
}

export interface Store {
  readonly name: string;
  /** Each must be asked for by itself; null is everything. */
  readonly services: () => Promise<readonly (string | null)[]>;
  /** Traces with spans in the period: up to `limit`, unless the program has pages. */
  readonly find: (service: string | null, period: Period, limit: number) => Promise<readonly FoundTrace[]>;
  readonly hasPages: boolean;
  /** The shortest period that can be asked for. */
  readonly leastMs: number;
}

/** Called with what the program does not show. It continues a sentence that begins with its name. */
type OnGap = (what: string) => void;

/** On one page of Quorate. */
const pageTraces = 1_000;
const protobuf = 'application/protobuf';
const everything = async (): Promise<readonly null[]> => [null];

const quoratePage = z.object({
  traces: z.array(z.object({ traceId: z.string() })),
  next: z.string().nullable(),
  expired: z.boolean().optional(),
});
/** Tempo omits empty fields, so only its strictness tells this from the JSON error of a proxy. */
const tempoResult = z.union([
  z.object({ traces: z.array(z.object({ traceID: z.string() })) }),
  z.strictObject({ metrics: z.unknown().optional(), traces: z.null().optional() }),
]);
const zipkinResult = z.array(z.array(z.object({ traceId: z.string() })));
const jaegerResult = <Item>(item: z.ZodType<Item>) =>
  z.object({ data: z.array(item).nullable(), errors: z.array(z.never()).nullish() });

/** The program that answers, or null if it is none of the four. Quorate also answers as the others. */
export async function knownStore(client: StoreClient, onGap: OnGap): Promise<Store | null> {
  for (const probe of [quorate, tempo, zipkin, jaeger]) {
    const store = await probe(client, onGap);
    if (store !== null) return store;
  }
  return null;
}

async function quorate(client: StoreClient, onGap: OnGap): Promise<Store | null> {
  const status = jsonIn((await client.ask('/api/v1/cluster')).body) as {
    readonly clusterId?: string;
    readonly archive?: { readonly files: number } | null;
  } | null;
  if (status?.clusterId === undefined) return null;
  const hasArchive = (status.archive?.files ?? 0) > 0;
  /** A large trace has several pages. Messages behind one another are one. */
  const read = async (id: string): Promise<Piece | null> => {
    const pages: Buffer[] = [];
    for (let path: string | undefined = `/api/v1/traces/${id}`; path !== undefined;) {
      const answer = await client.get(path, 'application/x-protobuf');
      if (answer === null) return null;
      pages.push(answer.body);
      const missing = (answer.headers.get('quorate-partial')?.split(/\s*,\s*/) ?? []).filter((why) => why !== 'page');
      if (missing.length > 0) onGap(`returned only part of trace ${id} (${missing.join(', ')})`);
      path = /<([^>]*)>\s*;\s*rel="?next"?/.exec(answer.headers.get('link') ?? '')?.[1];
    }
    return pieceOf(id, 'protobuf', Buffer.concat(pages));
  };
  return {
    name: 'Quorate',
    services: everything,
    hasPages: true,
    leastMs: 1,
    find: async (_, { fromMs, toMs }) => {
      const found: FoundTrace[] = [];
      const range = {
        from: new Date(fromMs).toISOString(),
        to: new Date(toMs).toISOString(),
        limit: String(pageTraces),
      };
      for (let after: string | null = ''; after !== null;) {
        const query = new URLSearchParams({ ...range, ...(after === '' ? {} : { after }) });
        const { value: page } = await client.list(`/api/v1/traces?${String(query)}`, quoratePage);
        if (page.expired === true && hasArchive) onGap('has older traces in its archive, which cannot be imported');
        found.push(...page.traces.map(({ traceId: id }) => ({ id, read: () => read(id) })));
        after = page.next;
      }
      return found;
    },
  };
}

async function tempo(client: StoreClient, onGap: OnGap): Promise<Store | null> {
  const { status, body } = await client.ask('/api/echo');
  if (status !== 200 || body.toString().trim() !== 'echo') return null;
  const read = async (id: string): Promise<Piece | null> => {
    const newer = await client.get(`/api/v2/traces/${id}`, protobuf);
    const response = newer ?? (await client.get(`/api/traces/${id}`, protobuf));
    if (response === null) return null;
    const { trace, isPartial } = newer === null ? { trace: response.body, isPartial: false } : unwrapTrace(newer.body);
    if (isPartial || response.status === 206) onGap(`returned only part of trace ${id}`);
    // Tempo can list a trace and then return it without spans.
    const walked = walk(trace);
    return walked?.spanCount === 0 && walked.rejected.count === 0 ? null : pieceOf(id, 'protobuf', trace);
  };
  return {
    name: 'Tempo',
    services: everything,
    hasPages: false,
    leastMs: 1_000,
    find: async (_, { fromMs, toMs }, limit) => {
      const period = { start: String(Math.floor(fromMs / 1_000)), end: String(Math.ceil(toMs / 1_000)) };
      const query = new URLSearchParams({ q: '{}', ...period, limit: String(limit), spss: '1' });
      const { value } = await client.list(`/api/search?${String(query)}`, tempoResult);
      return (value.traces ?? []).map(({ traceID: id }) => ({ id, read: () => read(id) }));
    },
  };
}

async function zipkin(client: StoreClient): Promise<Store | null> {
  if (!Array.isArray(jsonIn((await client.ask('/api/v2/services')).body))) return null;
  return {
    name: 'Zipkin',
    services: everything,
    hasPages: false,
    leastMs: 1,
    find: async (_, { fromMs, toMs }, limit) => {
      const { body } = await client.list(
        `/api/v2/traces?endTs=${toMs}&lookback=${toMs - fromMs}&limit=${limit}`,
        zipkinResult,
      );
      // The schema drops the fields that it does not name.
      const traces = jsonIn(body) as z.infer<typeof zipkinResult>;
      return traces.map((spans) => held(spans[0]?.traceId ?? '', Buffer.from(JSON.stringify(spans))));
    },
  };
}

async function jaeger(client: StoreClient): Promise<Store | null> {
  const answer = jsonIn((await client.ask('/api/services')).body);
  if (answer === null || typeof answer !== 'object' || !('data' in answer)) return null;
  return {
    name: 'Jaeger',
    services: async () => (await client.list('/api/services', jaegerResult(z.string()))).value.data ?? [],
    hasPages: false,
    leastMs: 1,
    find: async (service, { fromMs, toMs }, limit) => {
      const query = new URLSearchParams({
        service: service ?? '',
        start: String(fromMs * 1_000),
        end: String(toMs * 1_000),
        limit: String(limit),
        // Otherwise Jaeger moves spans by what it takes for the difference of two clocks.
        raw: 'true',
      });
      const { body, value } = await client.list(
        `/api/traces?${String(query)}`,
        jaegerResult(z.object({ traceID: z.string() })),
      );
      // The original text is imported, because parsing rounds 64-bit integers.
      const splitter = new JsonSplitter();
      const texts = [...splitter.add(body), ...splitter.end()];
      return (value.data ?? []).map(({ traceID: id }, at) => {
        const { text, fault } = texts[at] ?? {};
        return text === undefined || fault !== null ? { id, read: async () => null } : held(id, text);
      });
    },
  };
}

const pieceOf = (id: string, form: Piece['form'], bytes: Buffer): Piece => ({
  form,
  bytes,
  where: `trace ${id}`,
  fault: null,
});

/** A trace that came with the list. */
const held = (id: string, json: Buffer): FoundTrace => ({ id, read: async () => pieceOf(id, 'json', json) });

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
