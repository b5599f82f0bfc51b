/** Values as people, Docker, Kubernetes, Windows and YAML write them: each that has one meaning is taken. */
import { describe, expect, test } from 'vitest';
import { readCommandSettings, restoreSettings, searchSettings } from '../../src/config/command-flags.ts';
import { parseTime } from '../../src/config/flag-values.ts';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { type NodeConfig, readNodeConfig } from '../../src/config/node-flags.ts';

const complete = { id: 'n1', data: '/data/n1', cluster: 'n1=10.0.0.1:4319,n2=10.0.0.2:4319,n3=10.0.0.3:4319' };
const exists = (path: string): boolean => path === '"/data"';

const withVariables = (environment: Record<string, string>): NodeConfig =>
  readNodeConfig({ flags: complete, environment, readFile: () => '', exists }).config;
const withFlags = (flags: Record<string, string>): NodeConfig =>
  readNodeConfig({ flags: { ...complete, ...flags }, environment: {}, readFile: () => '' }).config;
const withFile = (text: string, flags: Record<string, string> = { id: 'n1', data: '/data/n1' }): NodeConfig =>
  readNodeConfig({ flags: { ...flags, config: '/q.json' }, environment: {}, readFile: () => text }).config;
const day = 86_400_000;

describe('in the environment', () => {
  test.each([
    '7d',
    '"7d"',
    "'7d'",
    '7d\r',
    ' 7d ',
    '"7d"\r\n',
    '\u201C7d\u201D',
    '\uFEFF7d',
    '7d # a week',
    '"7d"  # a week',
  ])('%j is 7d', (text) => expect(withVariables({ QUORATE_RETENTION: text }).retention.ageMs).toBe(7 * day));

  test.each([
    ...['true', 'True', 'TRUE', '1', 'yes', 'on', '"true"', ''].map((text) => [text, true] as const),
    ...['false', 'False', '0', 'no', 'off'].map((text) => [text, false] as const),
  ])('the switch %j is %s', (text, isOn) =>
    expect(withVariables({ QUORATE_SERVICE_GRAPH: text }).serviceGraph).toBe(isOn),
  );

  test('an empty variable sets nothing, as in a file with examples', () => {
    const empty = { QUORATE_RETENTION: '', QUORATE_AUTH: '""', QUORATE_CONFIG: '', QUORATE_TEMPO_PORT: ' ' };
    expect(withVariables(empty)).toEqual(withVariables({}));
  });

  test('the first name may have the byte order mark of its file', () => {
    expect(withVariables({ '\uFEFFQUORATE_RETENTION': '7d' }).retention.ageMs).toBe(7 * day);
  });

  test.each(['tempo', 'jaeger', 'zipkin'])('Kubernetes names a service quorate-%s in a variable', (tool) => {
    const variable = `QUORATE_${tool.toUpperCase()}_PORT`;
    expect(withVariables({ [variable]: 'tcp://10.96.0.7:3200' }).toolPorts).toEqual({});
    expect(Object.keys(withVariables({ [variable]: '3200' }).toolPorts)).toEqual([tool]);
  });

  test('a directory with quotes in its name is still found, because an earlier version may have made it', () => {
    const { id, cluster } = complete;
    const dataOf = (QUORATE_DATA: string): string =>
      readNodeConfig({ flags: { id, cluster }, environment: { QUORATE_DATA }, readFile: () => '', exists }).config.data;
    expect(dataOf('"/data"')).toBe(`${process.cwd()}/"/data"`);
    expect(dataOf('"/other"')).toBe('/other');
  });
});

test.each([
  `"${complete.cluster}"`,
  complete.cluster.replaceAll(',', ', '),
  complete.cluster.replaceAll(',', '\n'),
  `${complete.cluster},`,
  'n1="10.0.0.1:4319",n2="10.0.0.2:4319",n3="10.0.0.3:4319"',
  '"n1=10.0.0.1:4319","n2=10.0.0.2:4319","n3=10.0.0.3:4319"',
])('the nodes %j', (cluster) => {
  expect(withFlags({ cluster })).toEqual(withFlags({}));
});

describe('in the file of --config', () => {
  const cluster = complete.cluster.split(',');
  test.each([
    { cluster, 'service-graph': true, 'events-max': 7, tls: false, retention: null },
    { cluster: Object.fromEntries(cluster.map((one) => one.split('='))), 'service-graph': 'True', 'events-max': '7' },
  ])('%j', (file) => {
    const plain = { ...complete, 'service-graph': 'true', 'events-max': '7' };
    expect(withFile(`\uFEFF${JSON.stringify(file)}`)).toEqual(withFlags(plain));
  });

  test.each([
    ['{\n"retention": "7x"}', '--retention: "7x" (from /q.json, line 2) is not an age'],
    [
      '{\n\n"data": ["a", "b"]}',
      '--data: ["a","b"] (from /q.json, line 3) is not DIR. Put the value in double quotes.',
    ],
    ['{"id": true}', '--id: true (from /q.json, line 1) is not ID.'],
    [
      '{\r\n"retention": 7d\r\n}',
      '/q.json is invalid (the file is not JSON at line 2: put the value in double quotes).',
    ],
  ])('%j is refused with its line', (text, message) => {
    expect(() => withFile(text, complete)).toThrow(message);
  });
});

test.each([
  ['20GB', 20e9],
  ['20 GB', 20e9],
  ['20gb', 20e9],
  ['20Gi', 20 * 2 ** 30],
  ['20 gib', 20 * 2 ** 30],
  ['1.5TB', 1.5e12],
  ['2000000 bytes', 2e6],
])('%s of the log', (text, bytes) => {
  expect(withFlags({ 'retention-bytes': text }).retention.bytes).toBe(bytes);
  expect(withFlags({ 'free-space-min': text }).freeSpaceMin.bytes).toBe(bytes);
});

test('sizes, percentages, words and times of limits', () => {
  const flags = { 'request-bytes-max': '4 MB', 'free-space-min': '2.5 %', 'log-level': 'INFO', mode: 'AP' };
  expect(withFlags({ ...flags, 'request-timeout-ms': '20s' })).toMatchObject({
    limits: { requestBytesMax: 4e6, requestTimeoutMs: 20_000 },
    freeSpaceMin: { percent: 2.5 },
    logLevel: 'info',
    mode: 'ap',
  });
});

test.each([
  ['2w', 14 * day],
  ['7 days', 7 * day],
  ['168h0m0s', 7 * day],
  ['1d12h', 1.5 * day],
  ['1.5d', 1.5 * day],
  ['30 minutes', 1_800_000],
  ['60000ms', 60_000],
])('an age of %s', (text, ageMs) => expect(withFlags({ retention: text }).retention.ageMs).toBe(ageMs));

describe('times', () => {
  const ms = Date.UTC(2026, 11, 21, 13, 52);
  test.each([`${ms / 1_000}`, `${ms}`, `${ms}000`, `${ms}000000`])('%s is told by its digits', (text) => {
    expect(parseTime(text)).toBe(`${ms}000000`);
  });
  test.each([
    '2026-12-21T13:52Z',
    '2026-12-21 13:52 UTC',
    '2026-12-21 14:52:00,000 +0100',
    '2026-12-21T13:52:00+00:00',
  ])('%s', (text) => expect(parseTime(text)).toBe(new Date(ms).toISOString()));
  test.each(['1h', '-1h', 'now-1h', '1 hour ago'])('%s', (text) => {
    const beforeMs = Date.now();
    const { from } = readCommandSettings(searchSettings, { flags: { from: text }, environment: {} });
    const nowMs = Date.parse(from ?? '') + 3_600_000;
    expect(nowMs).toBeGreaterThanOrEqual(beforeMs);
    expect(nowMs).toBeLessThanOrEqual(Date.now());
  });
  test('a backup is restored until a time in nanoseconds', () => {
    expect(restoreSettings.until.parse(`${ms}000000`)).toEqual({ timeMs: ms });
  });
});

test('members of a gateway, with a last comma and line ends', () => {
  const members = 'http://10.0.0.1:4318,\n  10.0.0.2:4318/,\n';
  expect(readGatewayConfig({ flags: { members }, environment: {}, readFile: () => '' }).members).toEqual([
    'http://10.0.0.1:4318',
    'http://10.0.0.2:4318',
  ]);
});
