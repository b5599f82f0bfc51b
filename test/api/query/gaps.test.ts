/**
 * Every kind of gap against every API (rule D7 in docs/protocol.md). The gaps are injected into the results of a real
 * node's store. The tests in test/service cover the conditions that cause them.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { TracePager } from '../../../src/cli/client/trace-pages.ts';
import { showTrace } from '../../../src/cli/commands/trace/trace-get.ts';
import type { Gap } from '../../../src/common/gaps.ts';
import { limits } from '../../../src/common/limits.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { SearchService } from '../../../src/service/searches.ts';
import { TraceStore } from '../../../src/service/trace-store.ts';
import { createTraceId, ProxiedCells } from '../../gateway/proxied-cells.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { formatGapFields, formatGapHeaders, parseGapHeaders } from '../../../src/common/gap-encoding.ts';

const fault = { name: 'spans/a.parquet', problem: 'corrupt', reason: '' } as const;

interface Row {
  readonly gap: Gap;
  /** Part of the warning in the protocols that use text. */
  readonly warning: RegExp;
  /** The status in the protocols that cannot mark a trace as partial. */
  readonly strictStatus: number;
  readonly exitCode: number;
  /** The fields of a search response, for the gaps that a search can find while it runs. */
  readonly fields?: object;
}

/** `more-pages` is tested in trace-pages.test.ts, `split-records` in split-aggregations.test.ts,
 * `split-traces` in federated-map.test.ts, and `disputed` in report-outputs.test.ts. */
const table: Readonly<Record<Exclude<Gap['kind'], 'more-pages' | 'split-records' | 'split-traces' | 'disputed'>, Row>> =
  {
    expired: {
      gap: { kind: 'expired' },
      warning: /has expired/,
      strictStatus: 200,
      exitCode: 0,
      fields: { gaps: ['expired'], expired: true },
    },
    'expiry-unknown': {
      gap: { kind: 'expiry-unknown' },
      warning: /may have expired/,
      strictStatus: 200,
      exitCode: 0,
    },
    lost: {
      gap: { kind: 'lost' },
      warning: /was lost/,
      strictStatus: 200,
      exitCode: 0,
      fields: { gaps: ['lost'], expired: true },
    },
    'archive-unreachable': {
      gap: { kind: 'archive-unreachable' },
      warning: /archive is unavailable/,
      strictStatus: 503,
      exitCode: 1,
    },
    'faulty-file': {
      gap: { kind: 'faulty-file', fault },
      warning: /a\.parquet is corrupt/,
      strictStatus: 503,
      exitCode: 1,
      fields: { skippedFiles: [{ name: fault.name }] },
    },
    'cell-unreachable': {
      gap: { kind: 'cell-unreachable', cell: 'eu' },
      warning: /cell eu is unavailable/i,
      strictStatus: 200,
      exitCode: 1,
    },
    'cell-gone': {
      gap: { kind: 'cell-gone', cell: 'us' },
      warning: /cell us was skipped/i,
      strictStatus: 200,
      exitCode: 1,
    },
    unrecognized: {
      gap: { kind: 'unrecognized', item: 'future; x=1' },
      warning: /future; x=1/,
      strictStatus: 200,
      exitCode: 1,
    },
    unreplicated: {
      gap: { kind: 'unreplicated', member: 'n3' },
      warning: /n3 may have spans/,
      strictStatus: 200,
      exitCode: 0,
    },
    'records-omitted': {
      gap: { kind: 'records-omitted' },
      warning: /too many log records/,
      strictStatus: 413,
      exitCode: 1,
    },
    'not-searched': {
      gap: { kind: 'not-searched', reason: 'time' },
      warning: /timed out/,
      strictStatus: 200,
      exitCode: 1,
    },
  };

const traceId = createTraceId();
const { read } = Object.getOwnPropertyDescriptors(TraceStore.prototype);
const { readPage, streamPage, withSearchView } = Object.getOwnPropertyDescriptors(SearchService.prototype);
const mcp = new Client({ name: 'test', version: '1' });
let setup: ProxiedCells<'a' | 'b'>;
let urls: Readonly<Record<'node' | 'gateway', string>>;
let grpc: GrpcClient;

beforeAll(async () => {
  // With this limit, the trace has two pages.
  const { lookupBlocksMax } = limits;
  Object.assign(limits, { lookupBlocksMax: 1 });
  setup = await ProxiedCells.start({ a: null, b: null }).finally(() => Object.assign(limits, { lookupBlocksMax }));
  const { a } = setup.cells;
  urls = { node: a.node.url, gateway: (await setup.startGateway({ a: 'write', b: 'write' })).url };
  for (const page of ['first', 'second']) await a.storeTrace(traceId, { page });
  grpc = new GrpcClient(a.node.grpcAddress);
  await mcp.connect(new StreamableHTTPClientTransport(new URL(`${urls.node}/mcp`)));
});
afterEach(() => {
  vi.restoreAllMocks();
  process.exitCode = undefined;
});
afterAll(async () => {
  grpc.close();
  await mcp.close();
  await setup.stop();
});

/** Adds the gap to one page of each lookup that finds the trace. */
function injectIntoLookups(gap: Gap, position: 'first' | 'later'): void {
  vi.spyOn(TraceStore.prototype, 'read').mockImplementation(async function (this: TraceStore, ...request) {
    const page = await (read.value as TraceStore['read']).apply(this, request);
    const isFirst = (request[2]?.after ?? null) === null;
    return page.trace !== null && isFirst === (position === 'first') ? { ...page, gaps: [gap] } : page;
  });
}

function injectIntoSearches(gap: Gap): void {
  const { prototype } = SearchService;
  vi.spyOn(prototype, 'readPage').mockImplementation(async function (this: SearchService, ...request) {
    const page = await (readPage.value as SearchService['readPage']).apply(this, request);
    return { ...page, end: { ...page.end, gaps: [gap] } };
  });
  vi.spyOn(prototype, 'streamPage').mockImplementation(async function (this: SearchService, ...request) {
    const page = await (streamPage.value as SearchService['streamPage']).apply(this, request);
    const results = (async function* () {
      return { ...(yield* page.results), gaps: [gap] };
    })();
    return { ...page, results };
  });
  vi.spyOn(prototype, 'withSearchView').mockImplementation(function (this: SearchService, budgetMs, consistency, run) {
    return (withSearchView.value as SearchService['withSearchView']).call(this, budgetMs, consistency, (view) =>
      run({ ...view, findRangeGaps: () => [gap] }),
    );
  });
}

async function get(url: string): Promise<{ status: number; gaps: Gap[]; text: string }> {
  const response = await fetch(url);
  const gaps = parseGapHeaders(response.headers).filter(({ kind }) => kind !== 'more-pages');
  return { status: response.status, gaps, text: await response.text() };
}

describe.each(Object.entries(table))('a lookup with the gap %s', (_, { gap, warning, strictStatus, exitCode }) => {
  test.each(['node', 'gateway'] as const)('sets the headers of every HTTP API on a %s', async (server) => {
    injectIntoLookups(gap, 'first');
    for (const path of [
      '/api/v1/traces',
      '/tempo/api/traces',
      '/tempo/api/v2/traces',
      '/jaeger/api/traces',
      '/jaeger/api/v3/traces',
      '/zipkin/api/v2/trace',
    ]) {
      const response = await get(`${urls[server]}${path}/${traceId}`);
      expect(response.gaps, path).toEqual([gap]);
    }
  });

  describe.each(['first', 'later'] as const)('on the %s page', (position) => {
    beforeEach(() => injectIntoLookups(gap, position));

    test.each([
      ['/tempo/api/v2/traces', 200],
      ['/jaeger/api/traces', 200],
      ['/jaeger/api/v3/traces', strictStatus],
      ['/zipkin/api/v2/trace', strictStatus],
    ])('%s describes it, with status %i', async (path, expectedStatus) => {
      const { status, text } = await get(`${urls.node}${path}/${traceId}`);
      expect(status).toBe(expectedStatus);
      expect(text).toMatch(warning);
    });

    test('Jaeger gRPC fails, or adds a warning to a span', async () => {
      const request = writeObject(jaegerRequests.queryTrace, { traceId });
      const { code, messages } = await grpc.readStream('/jaeger.api_v3.QueryService/GetTrace', request);
      const hasWarning = warning.test(Buffer.concat(messages).toString());
      expect([code === 0, hasWarning]).toEqual([strictStatus === 200, strictStatus === 200]);
    });

    test('MCP adds a note, and the turns route marks the turn', async () => {
      expect(JSON.stringify(await mcp.callTool({ name: 'read_trace', arguments: { traceId } }))).toMatch(warning);
      expect(JSON.parse((await get(`${urls.node}/api/v1/turns`)).text)).toMatchObject({
        turns: [{ isPartial: true }],
        gaps: formatGapFields([gap]).gaps,
      });
    });

    test(`trace get exits with ${exitCode}`, async () => {
      vi.spyOn(process.stdout, 'write').mockReturnValue(true);
      const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
      await showTrace(urls.node, { traceId, consistency: 'stale', format: 'logs' });
      expect(process.exitCode ?? 0).toBe(exitCode);
      // A process names each unreachable cell only once.
      if (position === 'first') expect(stderr.mock.calls.join('')).toMatch(warning);
    });
  });
});

describe.each(Object.entries(table).filter(([, row]) => 'fields' in row))(
  'a search with the gap %s',
  (kind, { gap, warning, exitCode, fields = {} }) => {
    beforeEach(() => injectIntoSearches(gap));

    test.each(['node', 'gateway'] as const)('reports it in every HTTP API on a %s', async (server) => {
      for (const path of ['/api/v1/traces', '/api/v1/traces?order=oldest']) {
        const response = await get(urls[server] + path);
        expect(JSON.parse(response.text), path).toMatchObject(fields);
        expect(response.gaps, path).toEqual([gap]);
      }
      const range = 'query.startTimeMin=2020-01-01T00:00:00Z&query.startTimeMax=2100-01-01T00:00:00Z';
      for (const path of [
        '/jaeger/api/traces?service=x',
        `/jaeger/api/v3/trace-summaries?query.serviceName=x&${range}`,
        '/zipkin/api/v2/traces',
      ])
        expect((await get(urls[server] + path)).gaps, path).toEqual([gap]);
    });

    test.each(['node', 'gateway'] as const)('fails a Tempo search on a %s if a command would fail', async (server) => {
      const response = await get(`${urls[server]}/tempo/api/search`);
      expect(response).toMatchObject(
        exitCode === 0
          ? { status: 200, gaps: [gap] }
          : { status: 503, text: expect.stringMatching(warning) as unknown },
      );
    });

    test('marks a successful Tempo search in the header that the web UI of a 1.2.0 gateway reads', async () => {
      const response = await fetch(`${urls.node}/tempo/api/search`, { headers: { 'quorate-gateway': '1' } });
      expect(response.headers.has('quorate-partial')).toBe(response.ok);
    });

    test.each(['FindTraces', 'FindTraceIDs', 'FindTraceSummaries'])(
      'reports it in the gRPC metadata of %s',
      async (name) => {
        const range = { startTimeMin: { seconds: '1600000000' }, startTimeMax: { seconds: '4000000000' } };
        const request = writeObject(jaegerRequests.storageSearch, { query: { serviceName: 'x', ...range } });
        const onMetadata = vi.fn<(metadata: object) => void>();
        await grpc.readStream(`/jaeger.storage.v2.TraceReader/${name}`, request, {}, onMetadata);
        expect(onMetadata).toHaveBeenCalledWith(expect.objectContaining(formatGapHeaders([gap])));
      },
    );

    test('reports it to MCP clients and the CLI', async () => {
      expect(JSON.stringify(await mcp.callTool({ name: 'find_traces', arguments: { query: '' } }))).toMatch(warning);
      const pager = new TracePager(urls.node, {});
      for await (const trace of pager.fetchNext(10, () => undefined)) expect(trace.traceId).toBe(traceId);
      expect(pager.gaps).toMatchObject([{ kind }]);
    });
  },
);

test.each(['/api/v1/traces', '/jaeger/api/traces', '/jaeger/api/v3/traces', '/zipkin/api/v2/trace'])(
  '%s reports no gap for a complete trace, and the mode even for an unknown one',
  async (path) => {
    expect((await get(`${urls.node}${path}/${traceId}`)).gaps).toEqual([]);
    const { status, headers } = await fetch(`${urls.node}${path}/${createTraceId()}`);
    expect([status, headers.get('quorate-mode')]).toEqual([404, 'cp']);
  },
);
