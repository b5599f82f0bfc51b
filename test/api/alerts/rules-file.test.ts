/** The files that configure alerting. */
import { expect, test } from 'vitest';
import { parseSignedTarget } from '../../../src/api/outbound/webhook-target.ts';
import { parseAlertmanagerTargets } from '../../../src/api/alerts/alertmanager.ts';
import { parseThreshold } from '../../../src/api/alerts/parse-threshold.ts';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import { paymentRules, webhookSecret } from '../../support/alerts.ts';

const withFields = (...lines: readonly string[]): string =>
  `rules:\n  - alert: A\n${lines.map((line) => `    ${line}\n`).join('')}`;

test('applies the defaults, and keeps the spelling of labels', () => {
  expect(parseRulesFile(withFields('query: error', 'labels: { version: 1.10, page: no }')).rules).toMatchObject([
    {
      kind: 'trace',
      tenant: 'default',
      afterMs: 60_000,
      expireAfterMs: 86_400_000,
      labels: { version: '1.10', page: 'no' },
    },
  ]);
  expect(parseRulesFile(withFields('threshold: cost > 5')).rules).toMatchObject([
    { windowMs: 300_000, forMs: 0, minCount: 1 },
  ]);
});

test.for([
  ['count > 1', '[]', []],
  ['count > 1', 'service', ['service']],
  ['count > 1', '[model, service, version]', ['model', 'service', 'version']],
  ['cost > 1', '[version]', ['version']],
] as const)('groups %s by %s', ([threshold, text, by]) => {
  expect(parseRulesFile(withFields(`threshold: ${threshold}`, `by: ${text}`)).rules).toMatchObject([{ by }]);
});

test('accepts a complex pattern', () => {
  expect(parseRulesFile(withFields(String.raw`query: card=/\d{16}/`)).rules).toHaveLength(1);
});

test('comments and line endings do not change the rules or their digest', () => {
  expect(parseRulesFile(`# Payments\n${paymentRules}`.replaceAll('\n', '\r\n'))).toEqual(parseRulesFile(paymentRules));
});

test.for([
  [['query: error', 'afer: 5m'], 'did you mean after'],
  [['query: error', 'query: root'], 'unique'],
  [['query: error', 'after: 5'], 'not a valid duration'],
  [['query: error', 'for: 5m'], 'requires a threshold'],
  [['query: error', 'tenant: a/b'], 'letters'],
  [['query: error', 'labels:', '  team.name: x'], 'not a valid name'],
  [['query: error', 'labels: { trace_id: x }'], 'Quorate sets'],
  [['query: {service:a}'], 'single quotes'],
  [['query: {service:a} !{service:b}'], 'single quotes'],
  [['query: \u2018service:a\u2019'], 'typographic'],
  [["query: '!{service:a}'"], 'positive group'],
  [["query: '{service:a} or {service:b} !{error}'"], '`or`'],
  [['query: error caller:web'], 'cannot use `caller:`'],
  [['query: error last:1h'], 'last:'],
  [['query:'], 'positive group'],
  [[], 'query is required'],
  [['threshold: p99 > 300'], 'with a unit'],
  [['threshold: error_rate > 5'], 'percentage'],
  [['threshold: count > 1,000'], 'plain number'],
  [['threshold: count = 0'], 'one of'],
  [['threshold: median > 1'], 'invalid measure'],
  [['threshold: sum(service) > 1'], 'service'],
  [['threshold: count > 1', 'window: 90s'], 'whole number of minutes'],
  [['threshold: count > 1', 'min_count: 5'], 'applies only'],
  [['threshold: cost > 1', "query: '{error} {root}'"], 'per call'],
  [['query: error', 'by: [service]'], 'requires a threshold'],
  [['threshold: count > 1', 'by: [user.id]'], 'only service, version, model'],
  [['threshold: count > 1', 'by: [service, service]'], 'twice'],
  [['threshold: count > 1', 'by: service, model'], 'list of keys'],
  [['threshold: count > 1', 'by: { service: a }'], 'list of keys'],
  [['threshold: count > 1', 'by:'], 'list of keys'],
  [['threshold: count > 1', 'labels: { service: a }', 'by: service'], 'also in labels'],
  [['threshold: cost > 1', 'by: [service, model]'], 'only one key'],
] as const)('rejects %j with its line', ([lines, reason]) => {
  expect(() => parseRulesFile(withFields(...lines))).toThrow(new RegExp(`^line ${2 + lines.length}: .*${reason}`));
});

test.for([
  ['an empty file', '', 1],
  ['a second document', 'rules: []\n---\nrules: []', 2],
  ['a repeated name', `${withFields('query: error')}  - { alert: A, query: root }`, 4],
  ['too many rules', `rules:\n${'- {}\n'.repeat(101)}`, 102],
] as const)('rejects %s', ([, content, line]) => {
  expect(() => parseRulesFile(content)).toThrow(`line ${line}: `);
});

test.for([
  ['error_rate >= 0.7%', 7 / 1_000],
  ['p99.9>1.5s', 1.5e9],
  ['rate < 2/s', 2],
  ['cost > $50', 50],
  ['min(balance) <= -1', -1],
  ['sum(cents) > 9007199254740993', 9_007_199_254_740_993n],
] as const)('reads the bound of %s', ([condition, bound]) => {
  expect(parseThreshold(condition).bound).toBe(bound);
});

test('each Alertmanager gets only its own headers', () => {
  const content = '\nhttps://a.example/prefix/\nAuthorization: Bearer a\n\nhttp://b.example/api/v2/alerts\n';
  expect(parseAlertmanagerTargets(content, expect.fail)).toEqual([
    { url: 'https://a.example/prefix/api/v2/alerts', headers: { authorization: 'Bearer a' } },
    { url: 'http://b.example/api/v2/alerts', headers: {} },
  ]);
});

test.for([`Secret: ${webhookSecret}`, 'whsec_short'])('rejects the malformed secret %s without quoting it', (line) => {
  expect(() => parseSignedTarget(`https://a.example\n${line}`, expect.fail)).toThrow(
    /^line 2 must consist of whsec_ and/,
  );
});
