/** A rule that would not keep what its author meant stops the node at startup. */
import { expect, test } from 'vitest';
import { parseQueryRules, type QueryRulesConfig } from '../../../src/api/archive/query-rules-file.ts';
import { describeQueryRules } from '../../../src/archive/query-rule-settings.ts';
import { dayMs } from '../../../src/common/units.ts';
import { readNodeConfig } from '../../../src/config/node-config.ts';
import type { QueryRule } from '../../../src/raft/types.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { getQueryRuleKey } from '../../../src/store/log/query-rules.ts';

const config: QueryRulesConfig = {
  archive: { keep: [{ service: '*', days: 8 }] },
  retention: { ageMs: 7 * dayMs, bytes: null },
  redaction: null,
};
const toFile = (...rules: string[]): string => `rules:\n${rules.map((rule) => `  - { ${rule} }\n`).join('')}`;
const withQuery = (query: string): string => toFile(`name: a, keep: 90d, query: '${query}'`);
const repeat = (count: number, build: (n: number) => string): string =>
  toFile(...Array.from({ length: count }, (_, n) => build(n)));

test.each(['\n', '\r\n'])('reads queries, samples and tenants from lines that end with %j', (newline) => {
  const file = toFile(
    "name: payments, query: 'payment.id=*', keep: 2557d, tenant: production",
    "name: slow, query: 'root >2s', sample: 0.5%, keep: 90d, tenant: '*'",
    'name: baseline, sample: 1%, keep: 90d',
  );
  expect(parseQueryRules(file.replaceAll('\n', newline), config)).toEqual([
    { name: 'payments', tenant: 'production', query: 'payment.id=*', samplePpm: 1e6, days: 2_557 },
    { name: 'slow', tenant: '*', query: 'root >2s', samplePpm: 5_000, days: 90 },
    { name: 'baseline', tenant: 'default', query: '', samplePpm: 10_000, days: 90 },
  ]);
});

test('accepts a file at the limits', () => {
  expect(
    parseQueryRules(
      repeat(16, (n) => `name: r${n}, sample: 1%, keep: ${9 + (n % 4)}d`),
      config,
    ),
  ).toHaveLength(16);
});

test.each([
  ['', 'rules: []'],
  [toFile('name: a, keep: 90d'), 'a query, a sample'],
  [toFile('name: a, kep: 90d, sample: 1%'), 'did you mean keep'],
  [toFile('name: a, keep: 36h, sample: 1%'), 'whole number of days'],
  [toFile('name: a, keep: 7d, sample: 1%'), '--retention'],
  [toFile('name: a, keep: 8d, sample: 1%'), '--archive-keep'],
  [toFile('name: a, keep: 90d, sample: 0.01'), 'percentage'],
  [repeat(2, () => 'name: a, keep: 90d, sample: 1%'), 'line 3: another rule'],
  [repeat(17, (n) => `name: r${n}, keep: 90d, sample: 1%`), '16 rules'],
  [repeat(5, (n) => `name: r${n}, keep: 9${n}d, sample: 1%`), '4 different periods'],
  [repeat(5, (n) => `name: r${n}, keep: 90d, query: 'a=${'x'.repeat(450)}'`), '2048 bytes'],
  ...['{error} {root}', '!{error}', 'error last:1h', 'trace>1s'].map((query) => [withQuery(query), 'single span']),
  ...['text:declined', 'url=/pay/', 'model:gpt-5'].map((query) => [withQuery(query), 'can test only']),
  [withQuery('service:a -callee:*'), 'cannot use `callee:`'],
  [withQuery('service:a service:b'), 'contradict'],
])('rejects %j', (file, message) => {
  expect(() => parseQueryRules(file, config)).toThrow(message);
});

test('rejects rules if other traces are kept forever', () => {
  expect(() => parseQueryRules(withQuery('error'), { ...config, archive: { keep: [] } })).toThrow("'*=30d'");
});

test.each([{ redact: ['card'] }, { 'redact-hash': ['card'], 'redact-key-file': 'key' }])(
  'rejects a rule on an attribute that %j changes',
  (values) => {
    const flags = { id: 'n1', data: '.', cluster: 'n1=127.0.0.1:4319', ...values };
    const { redaction } = readNodeConfig({
      flags,
      environment: {},
      readFile: () => '0123456789abcdef'.repeat(4),
    }).config;
    expect(() => parseQueryRules(withQuery('card=4111'), { ...config, redaction })).toThrow('card');
    expect(parseQueryRules(withQuery('error'), { ...config, redaction })).toHaveLength(1);
  },
);

test('an edited rule does not inherit the matches of its previous query', () => {
  const [before, after] = ['payment.id=*', 'paymnet.id=*'].flatMap((query) =>
    parseQueryRules(withQuery(query), config),
  ) as [QueryRule, QueryRule];
  const file = { lastMs: 1, ruleMatches: { [getQueryRuleKey(before)]: 7 } } as ArchivedFile;
  expect(describeQueryRules([before, after], [file]).map(({ matchedTraces }) => matchedTraces)).toEqual([7, null]);
});
