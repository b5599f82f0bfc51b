/** The logs of a span: lines from what other servers answer, or a sentence why there are none. */
import { afterEach, expect, test, vi } from 'vitest';
import { parseLogLines } from '../../../ui/trace/logs/log-lines.ts';
import { fetchLogs } from '../../../ui/trace/logs/fetch-logs.ts';

const second = 1_797_908_928n;
const at = (ns: bigint): bigint => second * 1_000_000_000n + ns;
const iso = '2026-12-22T03:08:48.407Z';
const streams = [
  {
    stream: { app: 'shop' },
    values: [
      [String(at(9n)), 'second\n'],
      [String(at(5n)), '\u001B[32mfirst\u001B[0m'],
    ],
  },
  { stream: { app: 'bank' }, values: [[String(at(7n)), '<b>between</b>', { trace_id: '4bf9' }]] },
];

test.each([
  [
    'Loki',
    JSON.stringify({ status: 'success', data: { resultType: 'streams', result: streams } }),
    [
      [at(5n), 'first'],
      [at(7n), '<b>between</b>'],
      [at(9n), 'second'],
    ],
  ],
  [
    'Loki with odd lines',
    '{"data":{"result":[{"values":[null,7,["x"],[]]}]}}',
    [
      [null, ''],
      [null, ''],
    ],
  ],
  ['Loki without a line', JSON.stringify({ data: { resultType: 'streams', result: [] } }), []],
  [
    'Elasticsearch',
    JSON.stringify({
      took: 3,
      hits: { total: {}, hits: [{ _id: 'a', _source: { '@timestamp': iso, message: 'paid' } }] },
    }),
    [[at(407_000_000n), 'paid']],
  ],
  [
    'VictoriaLogs',
    `{"_time":"${iso}","_msg":"one"}\n{"_time":"${iso}","_msg":"two"}\n`,
    [
      [at(407_000_000n), 'one'],
      [at(407_000_000n), 'two'],
    ],
  ],
  ['a single line', `{"_time":"${iso}","_msg":"one"}\n`, [[at(407_000_000n), 'one']]],
  ['nothing', '', []],
  ['a list', `[{"time":${second},"user":7}]`, [[at(0n), `{"time":${second},"user":7}`]]],
])('%s', (_, answer, lines) => {
  expect(parseLogLines(answer)?.map(({ timeNs, text }) => [timeNs, text])).toEqual(lines);
});

test.each(['<!doctype html><title>Login</title>', '{"status":"error"}', '7', '[1,2]', 'null'])(
  '%j has no logs',
  (answer) => {
    expect(parseLogLines(answer)).toBeNull();
  },
);

afterEach(() => vi.unstubAllGlobals());

test.each([
  [() => new Response('[]'), 'https://node', { lines: [] }],
  [() => new Response('<html>'), 'https://node', { reason: 'loki:3100 did not answer with logs in JSON.' }],
  [() => new Response('', { status: 401 }), 'https://node', { reason: 'loki:3100 answered with the status 401.' }],
  [null, 'http://node', { reason: expect.stringContaining('does not let pages of http://node read its answers') }],
  [null, 'https://node', { reason: expect.stringContaining('over http from loki:3100') }],
])('an answer becomes lines or one sentence', async (answer, origin, expected) => {
  vi.stubGlobal('fetch', async () => {
    if (answer === null) throw new TypeError('Failed to fetch');
    return answer();
  });
  expect(await fetchLogs('http://loki:3100/loki/api/v1/query_range?query={a="b"}', origin)).toEqual(expected);
});
