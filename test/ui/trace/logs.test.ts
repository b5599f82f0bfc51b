/** Tests parsing the responses of log servers, and the messages shown when logs are unavailable. */
import { afterEach, expect, test, vi } from 'vitest';
import { parseLogLines } from '../../../ui/trace/logs/log-lines.ts';
import { fetchLogs } from '../../../ui/trace/logs/fetch-logs.ts';

const epochSeconds = 1_797_908_928n;
const toTimestampNs = (ns: bigint): bigint => epochSeconds * 1_000_000_000n + ns;
const iso = '2026-12-22T03:08:48.407Z';
const streams = [
  {
    stream: { app: 'shop' },
    values: [
      [String(toTimestampNs(9n)), 'second\n'],
      [String(toTimestampNs(5n)), '\u001B[32mfirst\u001B[0m'],
    ],
  },
  { stream: { app: 'bank' }, values: [[String(toTimestampNs(7n)), '<b>between</b>', { trace_id: '4bf9' }]] },
];

test.each([
  [
    'a Loki response',
    JSON.stringify({ status: 'success', data: { resultType: 'streams', result: streams } }),
    [
      [toTimestampNs(5n), 'first'],
      [toTimestampNs(7n), '<b>between</b>'],
      [toTimestampNs(9n), 'second'],
    ],
  ],
  [
    'a Loki response with malformed entries',
    '{"data":{"result":[{"values":[null,7,["x"],[]]}]}}',
    [
      [null, ''],
      [null, ''],
    ],
  ],
  ['an empty Loki response', JSON.stringify({ data: { resultType: 'streams', result: [] } }), []],
  [
    'an Elasticsearch response',
    JSON.stringify({
      took: 3,
      hits: { total: {}, hits: [{ _id: 'a', _source: { '@timestamp': iso, message: 'paid' } }] },
    }),
    [[toTimestampNs(407_000_000n), 'paid']],
  ],
  [
    'a VictoriaLogs response',
    `{"_time":"${iso}","_msg":"one"}\n{"_time":"${iso}","_msg":"two"}\n`,
    [
      [toTimestampNs(407_000_000n), 'one'],
      [toTimestampNs(407_000_000n), 'two'],
    ],
  ],
  ['a single line', `{"_time":"${iso}","_msg":"one"}\n`, [[toTimestampNs(407_000_000n), 'one']]],
  ['a single line with an empty array', `{"time":${epochSeconds},"msg":"x","tags":[]}`, [[toTimestampNs(0n), 'x']]],
  [
    'a single line with an array of objects',
    `{"time":${epochSeconds},"msg":"x","frames":[{"file":"a.go"}]}`,
    [[toTimestampNs(0n), 'x']],
  ],
  [
    'lines in a wrapper object that itself has a time and a message',
    `{"time":1,"message":"ok","logs":[{"time":${epochSeconds},"msg":"x"}]}`,
    [[toTimestampNs(0n), 'x']],
  ],
  ['a wrapper object without lines', '{"time":1,"message":"ok","logs":[]}', []],
  ['a wrapper object whose lines have no timestamps', '{"time":1,"message":"ok","logs":[{"msg":"x"}]}', [[null, 'x']]],
  ['shard failures without hits', '{"_shards":{"failures":[{"shard":0}]},"hits":{"hits":[]}}', []],
  ['lines after an empty array', '{"warnings":[],"logs":[{"msg":"x"}]}', [[null, 'x']]],
  [
    'Elasticsearch hits after shard failures',
    JSON.stringify({
      _shards: { failures: [{ shard: 0 }] },
      hits: { hits: [{ _source: { '@timestamp': iso, message: 'paid' } }] },
    }),
    [[toTimestampNs(407_000_000n), 'paid']],
  ],
  [
    'lines around one without a timestamp',
    `[{"time":${epochSeconds + 1n},"msg":"b"},{"msg":"c"},{"time":${epochSeconds},"msg":"a"}]`,
    [
      [toTimestampNs(0n), 'a'],
      [toTimestampNs(1_000_000_000n), 'b'],
      [null, 'c'],
    ],
  ],
  ['an empty body', '', []],
  ['a JSON array', `[{"time":${epochSeconds},"user":7}]`, [[toTimestampNs(0n), `{"time":${epochSeconds},"user":7}`]]],
])('parses %s', (_, response, lines) => {
  expect(parseLogLines(response)?.lines.map(({ timeNs, text }) => [timeNs, text])).toEqual(lines);
});

test.each(['<!doctype html><title>Login</title>', '{"status":"error"}', '7', '[1,2]', 'null'])(
  'does not recognize %j as logs',
  (response) => {
    expect(parseLogLines(response)).toBeNull();
  },
);

const hits = [{ _source: { '@timestamp': iso, message: 'paid' } }];

test.each([
  ['a complete response', { timed_out: false, _shards: { failed: 0 }, hits: { total: { value: 1 }, hits } }, null],
  ['failed shards', { _shards: { failed: 2 }, hits: { hits } }, '2 shards failed'],
  ['a timeout', { timed_out: true, hits: { hits: [] } }, 'ended early'],
  ['early termination', { terminated_early: true, hits: { hits } }, 'ended early'],
  ['one page of the hits', { hits: { total: { value: 30 }, hits } }, '1 of 30'],
  ['one page of the hits, with a numeric total', { hits: { total: 30, hits } }, '1 of 30'],
  ['a Loki warning', { warnings: ['limit reached'], data: { result: streams } }, 'limit reached'],
  ['a single line with similar fields', { time: 1, msg: 'x', timed_out: true, warnings: ['slow'] }, null],
])('reports whether lines may be missing: %s', (_, response, warning) => {
  expect(parseLogLines(JSON.stringify(response))?.warning).toEqual(warning && expect.stringContaining(warning));
});

afterEach(() => vi.unstubAllGlobals());

test.each([
  [() => new Response('[]'), 'https://node', { lines: [], warning: null }],
  [() => new Response('<html>'), 'https://node', { reason: 'loki:3100 did not return logs as JSON.' }],
  [() => new Response('', { status: 401 }), 'https://node', { reason: 'loki:3100 returned HTTP 401.' }],
  [null, 'http://node', { reason: expect.stringContaining('CORS policy does not allow http://node') }],
  [null, 'https://node', { reason: expect.stringContaining('blocks HTTP requests to loki:3100') }],
])('returns either the log lines or the reason for the failure (case %#)', async (response, origin, expected) => {
  vi.stubGlobal('fetch', async () => {
    if (response === null) throw new TypeError('Failed to fetch');
    return response();
  });
  expect(await fetchLogs('http://loki:3100/loki/api/v1/query_range?query={a="b"}', origin)).toEqual(expected);
});
