/** Every unambiguous value is accepted in the forms that users, Docker, Kubernetes, Windows and YAML produce. */
import { describe, expect, test } from 'vitest';
import { restoreSettings } from '../../src/cli/commands/data/restore.ts';
import { resolveReportRange } from '../../src/cli/commands/trace/report-range.ts';
import { searchSettings } from '../../src/cli/commands/trace/trace-search.ts';
import { readCommandSettings } from '../../src/config/command-flags.ts';
import { parseTime } from '../../src/config/flag-values.ts';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { type NodeConfig, readNodeConfig } from '../../src/config/node-config.ts';

const requiredFlags = {
  id: 'n1',
  data: '/data/n1',
  cluster: 'n1=10.0.0.1:4319,n2=10.0.0.2:4319,n3=10.0.0.3:4319',
  'allow-insecure-peers': 'true',
};
const exists = (path: string): boolean => path === '"/data"';

const withVariables = (environment: Record<string, string>): NodeConfig =>
  readNodeConfig({ flags: requiredFlags, environment, readFile: () => '', exists }).config;
const withFlags = (flags: Record<string, string>): NodeConfig =>
  readNodeConfig({ flags: { ...requiredFlags, ...flags }, environment: {}, readFile: () => '' }).config;
const withFile = (text: string, flags: Record<string, string> = { id: 'n1', data: '/data/n1' }): NodeConfig =>
  readNodeConfig({
    flags: { ...flags, 'allow-insecure-peers': 'true', config: '/q.json' },
    environment: {},
    readFile: () => text,
  }).config;
const dayMs = 86_400_000;

describe('environment variables', () => {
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
  ])('parses %j as 7d', (text) => expect(withVariables({ QUORATE_RETENTION: text }).retention.ageMs).toBe(7 * dayMs));

  test.each([
    ...['true', 'True', 'TRUE', '1', 'yes', 'on', '"true"'].map((text) => [text, true] as const),
    ...['false', 'False', '0', 'no', 'off'].map((text) => [text, false] as const),
  ])('parses the boolean %j as %s', (text, isOn) =>
    expect(withVariables({ QUORATE_SERVICE_GRAPH: text }).serviceGraph).toBe(isOn),
  );

  test('treats an empty variable as unset', () => {
    const empty = { QUORATE_RETENTION: '', QUORATE_AUTH: '""', QUORATE_CONFIG: '', QUORATE_TEMPO_PORT: ' ' };
    expect(withVariables(empty)).toEqual(withVariables({}));
  });

  test.each(['QUORATE_AUTH', 'AWS_PROFILE'])('rejects a byte order mark before the name %s', (name) => {
    expect(() => withVariables({ [`\uFEFF${name}`]: 'a' })).toThrow(`${name} starts with a byte order mark`);
  });

  test.each(['tempo', 'jaeger', 'zipkin'])(
    'ignores the port variable that Kubernetes injects for the service quorate-%s',
    (tool) => {
      const variable = `QUORATE_${tool.toUpperCase()}_PORT`;
      expect(withVariables({ [variable]: 'tcp://10.96.0.7:3200' }).toolPorts).toEqual({});
      expect(Object.keys(withVariables({ [variable]: '3200' }).toolPorts)).toEqual([tool]);
    },
  );

  test('keeps the quotes in a directory name if that directory exists, because an earlier version may have created it', () => {
    const { data: _, ...flags } = requiredFlags;
    const resolveDataDirectory = (QUORATE_DATA: string): string =>
      readNodeConfig({ flags, environment: { QUORATE_DATA }, readFile: () => '', exists }).config.data;
    expect(resolveDataDirectory('"/data"')).toBe(`${process.cwd()}/"/data"`);
    expect(resolveDataDirectory('"/other"')).toBe('/other');
  });
});

test.each([
  `"${requiredFlags.cluster}"`,
  requiredFlags.cluster.replaceAll(',', ', '),
  requiredFlags.cluster.replaceAll(',', '\n'),
  `${requiredFlags.cluster},`,
  'n1="10.0.0.1:4319",n2="10.0.0.2:4319",n3="10.0.0.3:4319"',
  '"n1=10.0.0.1:4319","n2=10.0.0.2:4319","n3=10.0.0.3:4319"',
])('parses the node list %j', (cluster) => {
  expect(withFlags({ cluster })).toEqual(withFlags({}));
});

describe('the --config file', () => {
  const cluster = requiredFlags.cluster.split(',');
  test.each([
    { cluster, 'service-graph': true, 'events-max': 7, tls: false, retention: null },
    {
      cluster: Object.fromEntries(cluster.map((member) => member.split('='))),
      'service-graph': 'True',
      'events-max': '7',
    },
  ])('accepts %j', (file) => {
    const plain = { ...requiredFlags, 'service-graph': 'true', 'events-max': '7' };
    expect(withFile(JSON.stringify(file))).toEqual(withFlags(plain));
  });

  test.each([
    ['{\n"retention": "7x"}', '--retention: "7x" (from /q.json, line 2) is not a valid duration'],
    [
      '{\n\n"data": ["a", "b"]}',
      '--data: ["a","b"] (from /q.json, line 3) has the wrong type. Use a string in double quotes.',
    ],
    ['{"id": true}', '--id: true (from /q.json, line 1) has the wrong type.'],
    [
      '{\r\n"retention": 7d\r\n}',
      '/q.json is invalid (JSON syntax error at line 2: the value must be in double quotes).',
    ],
  ])('rejects %j and reports the line', (text, message) => {
    expect(() => withFile(text, requiredFlags)).toThrow(message);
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
])('parses the size %s', (text, bytes) => {
  expect(withFlags({ 'retention-bytes': text }).retention.bytes).toBe(bytes);
  expect(withFlags({ 'free-space-min': text }).freeSpaceMin.bytes).toBe(bytes);
});

test('accepts variant spellings of sizes, percentages, keywords and timeouts', () => {
  const flags = { 'request-bytes-max': '4 MB', 'free-space-min': '2.5 %', 'log-level': 'INFO', mode: 'AP' };
  expect(withFlags({ ...flags, 'request-timeout-ms': '20s' })).toMatchObject({
    limits: { requestBytesMax: 4e6, requestTimeoutMs: 20_000 },
    freeSpaceMin: { percent: 2.5 },
    logLevel: 'info',
    mode: 'ap',
  });
});

test.each([
  ['2w', 14 * dayMs],
  ['7 days', 7 * dayMs],
  ['168h0m0s', 7 * dayMs],
  ['1d12h', 1.5 * dayMs],
  ['1.5d', 1.5 * dayMs],
  ['30 minutes', 1_800_000],
  ['60000ms', 60_000],
])('parses the age %s', (text, ageMs) => expect(withFlags({ retention: text }).retention.ageMs).toBe(ageMs));

describe('timestamps', () => {
  const ms = Date.UTC(2026, 11, 21, 13, 52);
  test.each([`${ms / 1_000}`, `${ms}`, `${ms}000`, `${ms}000000`])(
    'infers the unit of %s from its number of digits',
    (text) => {
      expect(parseTime(text)).toBe(`${ms}000000`);
    },
  );
  test.each([
    '2026-12-21T13:52Z',
    '2026-12-21 13:52 UTC',
    '2026-12-21 14:52:00,000 +0100',
    '2026-12-21T13:52:00+00:00',
  ])('parses the absolute time %s', (text) => expect(parseTime(text)).toBe(new Date(ms).toISOString()));
  test.each(['1h', '-1h', 'now-1h', '1 hour ago'])('parses the relative time %s', (text) => {
    const beforeMs = Date.now();
    const settings = readCommandSettings(searchSettings, { flags: { from: text }, environment: {} });
    const { from } = resolveReportRange(settings);
    const nowMs = Date.parse(from ?? '') + 3_600_000;
    expect(nowMs).toBeGreaterThanOrEqual(beforeMs);
    expect(nowMs).toBeLessThanOrEqual(Date.now());
  });
  test.each(['2026-02-29', '2026-11-31 23:59'])('rejects the nonexistent date %s', (to) => {
    expect(() => readCommandSettings(searchSettings, { flags: { to }, environment: {} })).toThrow('not a valid time');
  });
  test('restore accepts --until in nanoseconds', () => {
    expect(restoreSettings.until.parse(`${ms}000000`)).toEqual({ timeMs: ms });
  });
});

test('the attributes to redact may be on separate lines', () => {
  const { redaction } = withVariables({ QUORATE_REDACT: 'password\nuser.email\r\nfull name,\n  card.*\n' });
  expect(redaction?.remove).toEqual(['password', 'user.email', 'full name', 'card.*']);
});

test('the member list of a gateway may contain newlines and a trailing comma', () => {
  const members = 'http://10.0.0.1:4318,\n  10.0.0.2:4318/,\n';
  expect(readGatewayConfig({ flags: { members }, environment: {}, readFile: () => '' }).members).toEqual([
    'http://10.0.0.1:4318',
    'http://10.0.0.2:4318',
  ]);
});

test.each([
  'password\n# personal data\nuser.email\n',
  '# secrets\r\npassword # the login form\r\nuser.email # personal data',
  '"password","user.email" # personal data',
  '"password"\n"user.email"',
  '["password", "user.email"]',
  '- password\n- user.email',
  '"password,\nuser.email" # personal data',
  '"password # the login form\nuser.email # personal data"',
])('redacts both keys in %j', (QUORATE_REDACT) => {
  expect(withVariables({ QUORATE_REDACT })).toEqual(withVariables({ QUORATE_REDACT: 'password,user.email' }));
});

test('accepts the empty list that a template can produce for the keys to redact', () => {
  expect(withVariables({ QUORATE_REDACT: '[]' }).redaction).toBeNull();
});
