/** Large traces over HTTP: pagination (rule D4 in docs/protocol.md), streamed JSON, and clients that disconnect. */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { gunzipSync, zstdDecompressSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { deepTest, sampleCases } from '../../support/depth.ts';
import { HttpClient } from '../../support/http.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { TestNode, shopOrigin } from '../test-node.ts';

const random = new SeededRandom(12);
const protobuf = 'application/x-protobuf';
const maxBlocks = 40;

let node: TestNode;
let url: string;

beforeAll(async () => {
  node = await TestNode.start({ lookupBlocksMax: maxBlocks });
  ({ url } = node);
});
afterAll(async () => node.stop());

/** Stores one trace in `exports` sequential exports, so that each becomes a separate block. */
async function store(exports: number, spans: number): Promise<{ traceId: string; bodies: Uint8Array[] }> {
  const { traceId } = createSmallExport(random, { spans: 1 });
  const bodies: Uint8Array[] = [];
  for (let sent = 0; sent < exports; sent += 1) {
    const { body } = createSmallExport(random, { spans, traceId });
    bodies.push(body);
    const headers = { 'content-type': protobuf };
    const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
    expect(response.status).toBe(200);
  }
  return { traceId, bodies };
}

const getNextLink = (response: Response): string | undefined =>
  /^<([^>]+)>; rel="next"$/.exec(response.headers.get('link') ?? '')?.[1];

describe('pages', () => {
  let traceId: string;
  let fullTrace: Uint8Array;
  beforeAll(async () => {
    const stored = await store(2 * maxBlocks + 5, 2);
    traceId = stored.traceId;
    fullTrace = mergeTraceSync(stored.bodies, Buffer.from(traceId, 'hex'));
  });

  test.each([
    ['', ''],
    ['?consistency=stale', '&consistency=stale'],
    ['?consistency=linearizable', '&consistency=linearizable'],
  ])('every page but the last links to the next one, preserving the query "%s"', async (query, preserved) => {
    const pages: Uint8Array[] = [];
    const partial: (string | null)[] = [];
    for (let path: string | undefined = `/api/v1/traces/${traceId}${query}`; path !== undefined;) {
      const response: Response = await fetch(url + path, { headers: { accept: protobuf } });
      expect(response.status).toBe(200);
      expect(response.headers.get('quorate-consistency')).toBe(query.includes('stale') ? 'stale' : 'linearizable');
      pages.push(new Uint8Array(await response.arrayBuffer()));
      partial.push(response.headers.get('quorate-gaps'));
      path = getNextLink(response);
      expect(response.headers.has('link')).toBe(path !== undefined);
      if (path !== undefined) expect(path).toMatch(new RegExp(`^/api/v1/traces/${traceId}\\?after=\\d+${preserved}$`));
    }
    expect(partial).toEqual(['more-pages', 'more-pages', null]);
    expect(pages.map((page) => decodeTrace(page).length)).toEqual([2 * maxBlocks, 2 * maxBlocks, 10]);
    expect(Buffer.compare(mergeTraceSync(pages, Buffer.from(traceId, 'hex')), fullTrace)).toBe(0);
  });

  test('JSON has the same page boundaries as protobuf', async () => {
    const response = await fetch(`${url}/api/v1/traces/${traceId}`);
    expect(response.headers.get('quorate-gaps')).toBe('more-pages');
    const page = await fetch(`${url}/api/v1/traces/${traceId}`, { headers: { accept: protobuf } });
    expect(await response.text()).toBe(tracesToJson(new Uint8Array(await page.arrayBuffer())));
  });

  test('returns an empty 200 response after the last block, in both encodings', async () => {
    const path = `${url}/api/v1/traces/${traceId}?after=9007199254740991`;
    const json = await fetch(path);
    expect([json.status, await json.text(), json.headers.has('quorate-gaps')]).toEqual([200, '{}', false]);
    const bytes = await fetch(path, { headers: { accept: protobuf } });
    expect([bytes.status, (await bytes.arrayBuffer()).byteLength]).toEqual([200, 0]);
  });

  test('accepts an archive cursor with a hash of its files', async () => {
    expect((await fetch(`${url}/api/v1/traces/${traceId}?after=from-the-archive-1001.4294967295`)).status).toBe(200);
  });

  test.each([
    '',
    '0',
    '-1',
    '1.5',
    'from-the-archive-1001.',
    '1e3',
    '9007199254740992',
    '99999999999999999',
    'x',
    '7&after=8',
  ])('returns 400 for the invalid cursor after=%s', async (after) => {
    const response = await fetch(`${url}/api/v1/traces/${traceId}?after=${after}`);
    expect(response.status).toBe(400);
    expect(await response.json()).toEqual({
      error: {
        code: 'bad-request',
        message: expect.stringContaining('use the Link header of the previous page'),
      },
    });
  });
});

describe('a large trace', () => {
  let traceId: string;
  let fullTrace: Uint8Array;
  beforeAll(async () => {
    const stored = await store(maxBlocks, 2_500);
    traceId = stored.traceId;
    fullTrace = mergeTraceSync(stored.bodies, Buffer.from(traceId, 'hex'));
    expect(fullTrace.length).toBeGreaterThan(4 * limits.largeLookupBytes);
  });

  /** Requests the trace, and stops reading after the first bytes. */
  async function openStalledLookup(accept: string): Promise<IncomingMessage> {
    const request = get(`${url}/api/v1/traces/${traceId}`, { agent: false, headers: { accept } });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    response.on('error', () => undefined);
    await once(response, 'readable');
    return response;
  }

  deepTest('is streamed as the same JSON that tracesToJson produces', async () => {
    const response = await fetch(`${url}/api/v1/traces/${traceId}`);
    expect([response.headers.get('content-type'), response.headers.has('content-length')]).toEqual([
      'application/json',
      false,
    ]);
    expect((await response.text()) === tracesToJson(fullTrace)).toBe(true);
  });

  test.each(
    sampleCases(3, [
      ['application/json', 'gzip', gunzipSync],
      ['application/json', 'gzip;q=0.5, zstd', zstdDecompressSync],
      [protobuf, 'zstd;q=0, *', gunzipSync],
      [protobuf, 'zstd, gzip', zstdDecompressSync],
      [protobuf, 'br, identity', (bytes: Buffer) => bytes],
    ] as const),
  )('is returned as %s with Accept-Encoding "%s"', async (accept, coding, decompress) => {
    const client = new HttpClient(url);
    const headers = { accept, 'accept-encoding': coding, origin: shopOrigin };
    const response = await client.send({ path: `/api/v1/traces/${traceId}`, headers, timeoutMs: hangTimeoutMs });
    client.close();
    expect(response.headers.vary).toBe('origin, accept-encoding');
    const expected = accept === protobuf ? fullTrace : Buffer.from(tracesToJson(fullTrace));
    expect(Buffer.compare(decompress(response.body), expected)).toBe(0);
    expect(response.headers['content-encoding'] === undefined).toBe(response.body.length === expected.length);
  });

  test.each(sampleCases(2, [protobuf, 'application/json']))(
    'clients that stop reading %s hold the large-lookup permits until they disconnect',
    async (accept) => {
      const stalled: IncomingMessage[] = [];
      for (let n = 0; n < limits.largeLookupsAtOnce; n += 1) stalled.push(await openStalledLookup(accept));
      let thirdStatus: number | null = null;
      const waiting = fetch(`${url}/api/v1/traces/${traceId}`, { headers: { accept: protobuf } }).then(
        async (response) => {
          thirdStatus = response.status;
          return Buffer.from(await response.arrayBuffer());
        },
      );
      // Small lookups still succeed. Their linearizable round trips give the third large lookup ample time to proceed.
      const small = await store(1, 1);
      for (let n = 0; n < 20; n += 1) {
        expect((await fetch(`${url}/api/v1/traces/${small.traceId}`)).status).toBe(200);
      }
      expect(thirdStatus).toBeNull();
      for (const response of stalled) response.destroy();
      expect((await waiting).equals(fullTrace)).toBe(true);
    },
  );
});
