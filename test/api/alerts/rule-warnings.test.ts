/** The warnings about alert rules that load, but cannot do what their author intended. */
import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import { RuleChecker } from '../../../src/api/alerts/warnings/rule-checker.ts';
import type { AlertTestResponse } from '../../../src/common/alert-types.ts';
import { RoutingHistory } from '../../../src/common/routing-history.ts';
import { dayMs, hourMs } from '../../../src/common/units.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import { readNodeConfig } from '../../../src/config/node-config.ts';
import type { ClusterAdmin } from '../../../src/replication/cluster-admin.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { listRules, writeTestFile } from '../../support/alerts.ts';
import { createTokenEntry, testHashKey, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const nowMs = 10 * dayMs;
const missingLedger = { query: '{service:payment} !{service:ledger}' };

interface Setup {
  readonly flags?: Record<string, string | boolean>;
  readonly auth?: object;
  readonly running?: Parameters<RuleChecker['attach']>[0];
}

const formatRules = (...rules: readonly object[]): string =>
  JSON.stringify({ rules: rules.map((rule) => ({ alert: 'A', ...rule })) });

function check(fields: object, { flags, auth, running }: Setup = {}): string[] {
  const { config } = readNodeConfig({
    flags: { id: 'n1', data: 'data', cluster: 'n1=127.0.0.1:4319', 'alert-rules': 'rules.yaml', ...flags },
    environment: {},
    readFile: () => testHashKey,
  });
  const getAuthFile = () => (auth === undefined ? null : parseAuthFile(JSON.stringify(auth)));
  const checker = new RuleChecker(config, { clock: { nowMs: () => nowMs }, getAuthFile });
  if (running !== undefined) checker.attach(running);
  return parseRulesFile(formatRules(fields)).rules.flatMap((rule) => checker.listWarnings(rule));
}

/** Null stands for no warning. */
const toExpected = (fact: string | null): unknown[] => (fact === null ? [] : [expect.stringContaining(fact)]);

test.for([
  ['error_rate > 1', '', 'never holds'],
  ['error_rate > 100%', '', 'never holds'],
  ['error_rate <= 100%', '', 'always holds'],
  ['error_rate >= 1', '', '1% or 100%'],
  ['error_rate >= 100%', '', null],
  ['error_rate > 5%', 'service:a error', 'only failed spans'],
  ['error_rate > 5%', 'status:ok', 'excludes failed spans'],
  ['error_rate > 5%', '{service:a} {error}', null],
  ['errors > 0', '{service:a} !{error}', 'excludes failed spans'],
  ['errors > 0', 'error', null],
  ['count < 0', '', 'never holds'],
  ['count >= 0', '', 'always holds'],
  ['count < 1', '', null],
  ['rate > -1', '', 'always holds'],
  ['distinct(user.id) <= -1', '', 'never holds'],
  ['p99 < 0s', '', 'never holds'],
  ['p99 > 1s', '<500ms', 'never holds'],
  ['p99 > 1s', '>2s', 'always holds'],
  ['p99 > 1s', '<2s', null],
  ['sum(duration) > 1s', '<500ms', null],
  ['min(balance) < 0', '', null],
  ['sum(${KEY}) > 0', '', 'variable'],
] as const)('the threshold %s over "%s" warns: %s', ([threshold, query, fact]) => {
  expect(check({ threshold, query })).toEqual(toExpected(fact));
});

test.for([
  ['service:a service:b', 'contradict'],
  ['service:a* service:b*', 'contradict'],
  ['service:ab -service:a*', 'contradict'],
  ['(service:a or service:b) service:c', 'contradict'],
  ['kind:server kind:client', 'contradict'],
  ['error -error', 'contradict'],
  ['error status:ok', 'contradict'],
  ['>2s <1s', 'contradict'],
  ['>1s <=1s', 'contradict'],
  ['user=a -user=*', 'contradict'],
  ['{root} trace>2s trace<1s', 'contradict'],
  ['{service:a} !{service:a}', 'excludes every span'],
  ['{service:a error} !{service:a}', 'excludes every span'],
  ['{tool:pay} !{tool:*}', 'excludes every span'],
  ['{cents>9} !{cents>5}', 'excludes every span'],
  ['{>2s} trace<1s', 'excludes every span'],
  ['{root} !{service:a service:b}', 'excludes no trace'],
  ['code=500 code=503', 'several values'],
  ['code>=500 code<400', 'several values'],
  ['error quorate.tenant:prod', "rule's tenant"],
  ['service:${SERVICE}', 'variable'],
  ['service:$SERVICE error', 'variable'],
  ['service:$(SERVICE)', 'variable'],
  ['service:"{{ .Values.name }}"', 'template'],
  ['quorate.writer:shop', 'only with --auth'],
  ['{service:a} {service:b}', null],
  ['{service:a} !{service:a error}', null],
  ['{cents>5} !{cents>9}', null],
  ['(service:a or service:b) -service:a', null],
  ['service:a* service:ab', null],
  ['>=1s <=1s', null],
  ['code>=500 code<600 code!=503', null],
  ['event.name=a event.name=b', null],
  ['operation:/^a$/ price="$5"', null],
  ['error -quorate.writer:import', null],
] as const)('the query %s warns: %s', ([query, fact]) => {
  expect(check({ query })).toEqual(toExpected(fact));
});

test('gives up on a query with exponentially many alternatives', () => {
  const query = `${Array.from({ length: 40 }, (_, n) => `(a${n}=1 or b${n}=1)`).join(' ')} error -error`;
  expect(check({ query })).toEqual([]);
});

const count = { threshold: 'count > 5' };

test.for([
  [{ query: 'error', labels: { threshold: 'error_rate > 5%' } }, 'indented under `labels`'],
  [{ ...count, labels: { for: '5m' } }, 'indented'],
  [{ ...count, labels: { by: 'service' } }, 'indented'],
  [{ ...count, annotations: { query: 'service:a' } }, 'indented under `annotations`'],
  [{ ...count, annotations: { tenant: 'prod' } }, 'indented'],
  [{ ...count, labels: { window: '5m', for: 'customers' }, annotations: { threshold: 'over 5' } }, null],
  [{ ...count, labels: { team: '${TEAM}' } }, 'variable'],
  [{ ...count, labels: { team: '{{ $labels.service }}' } }, 'only annotations'],
  [{ ...count, annotations: { a: '{{ $value | humanize }}' } }, 'sent unchanged'],
  [{ ...count, annotations: { a: 'at {{ $value }' } }, 'sent unchanged'],
  [{ ...count, annotations: { a: '{{ $labels.service }}' } }, 'no such label'],
  [{ ...count, annotations: { a: '{{ $labels.trace_id }}' } }, 'no such label'],
  [{ ...count, by: 'service', annotations: { a: '${{$value}} in {{ $labels.service }}, {{ $labels.tenant }}' } }, null],
  [{ query: 'error', annotations: { a: '{{ $value }}' } }, 'only threshold rules'],
  [{ query: 'error', labels: { b: '' }, annotations: { a: '{{ $labels.trace_id }} {{ $labels.b }}' } }, null],
  [{ threshold: 'count < 1', by: 'service' }, null],
  [{ threshold: 'count < 10', by: 'service' }, null],
  [{ ...missingLedger, after: '0s' }, 'counts as missing'],
] as const)('the rule %j warns: %s', ([rule, fact]) => {
  expect(check(rule)).toEqual(toExpected(fact));
});

const hashing = { 'redact-hash': 'user.id,cents', 'redact-key-file': 'key' };
const prompts = { 'redact-prompts': true };

test.for([
  [{ 'tenant-header': true }, { ...count, tenant: 'prod' }, null],
  [{ retention: '1h' }, { ...count, window: '1h' }, 'never complete'],
  [{ retention: '1h' }, { ...count, window: '30m' }, null],
  [{ retention: '1h' }, { ...missingLedger, after: '1h' }, 'before they are evaluated'],
  [{ retention: '1h' }, missingLedger, 'expire_after'],
  [{ retention: '1d' }, missingLedger, null],
  [{ redact: 'user.*' }, { query: '{root} !{user.id=7}' }, '--redact removes'],
  [{ redact: 'cents' }, { threshold: 'sum(cents) > 5' }, '--redact removes'],
  [{ redact: 'cents' }, { threshold: 'distinct(root.cents) > 5' }, '--redact removes'],
  [{ redact: 'service.version' }, { ...count, by: 'version' }, '--redact removes'],
  [{ redact: 'payment' }, { query: 'payment.cents>5' }, 'entry of a map'],
  [{ redact: 'password' }, { query: 'text:timeout' }, 'all text'],
  [{ redact: 'password' }, { query: 'user.id=7' }, null],
  [hashing, { query: 'user.id=0123456789abcdef cents=*', threshold: 'distinct(user.id) > 5' }, null],
  [{ 'redact-cards': true }, { query: String.raw`card=/no \d{16}/` }, '--redact-cards'],
  [{ 'redact-cards': true }, { query: 'text:4111111111111111' }, '--redact-cards'],
  [{ 'redact-cards': true }, { query: 'cents>1000 order=4711' }, null],
  [prompts, { query: 'said:refund' }, 'all text'],
  [prompts, { query: 'tool:pay currency=EUR' }, '--redact-keep'],
  [prompts, { query: 'exception.message=*' }, '--redact-keep'],
  [prompts, { query: 'operation:"plan a trip to Rome"' }, 'operation name'],
  [{ ...prompts, 'redact-keep': 'currency' }, { query: 'tool:pay currency=EUR' }, null],
  [prompts, { query: '{service:a tool:pay amount>1000 code!=200} {model:opal} {agent:a} {conversation:c}' }, null],
  [{}, { threshold: 'cost > 5' }, '--prices'],
  [{ prices: 'prices.json', ...prompts }, { threshold: 'cost > 5', by: 'model' }, null],
  [{ prices: 'prices.json', redact: 'gen_ai.usage.*' }, { threshold: 'cost > 5' }, '--redact removes'],
  [{ logs: 'events' }, { query: 'log.severity=ERROR' }, '--logs events'],
  [{ logs: 'off' }, { query: 'log.body.code=7' }, '--logs off'],
  [{ logs: 'off' }, { query: 'exception.type=Declined' }, '--logs off'],
  [{}, { query: 'log.severity=ERROR' }, null],
  [{ 'alert-gateway': 'http://127.0.0.1:1' }, count, 'share of the total'],
  [{ 'alert-gateway': 'http://127.0.0.1:1' }, missingLedger, null],
] as const)('with the flags %j, the rule %j warns: %s', ([flags, rule, fact]) => {
  expect(check(rule, { flags })).toEqual(toExpected(fact));
});

const createTeam = (fields: object) => ({ tokens: [createTokenEntry('team', ['read', 'write'], fields)] });
const production = createTeam({ tenants: ['production'] });

test.for([
  ['a rule without a tenant', production, missingLedger, 'tenant default, to which no client'],
  ['a misspelled tenant', production, { ...missingLedger, tenant: 'prodution' }, 'no client'],
  ['the right tenant', production, { ...missingLedger, tenant: 'production' }, null],
  ['anonymous clients', { ...production, anonymous: ['read', 'write'] }, missingLedger, null],
  ['a client of all tenants', createTeam({ tenants: ['*'] }), { ...missingLedger, tenant: 'any' }, null],
  [
    'a tenant without readers',
    { tokens: [...production.tokens, createTokenEntry('collector', ['write'], { tenants: ['*'] })] },
    { ...missingLedger, tenant: 'prodution' },
    'can read',
  ],
  ['a service without writers', createTeam({ writes: ['payment'] }), missingLedger, '"ledger"'],
  ['an unknown writer', createTeam({}), { query: 'quorate.writer:shop or quorate.writer:team' }, '"shop"'],
] as const)('checks %s against the --auth file', ([, auth, rule, fact]) => {
  expect(check(rule, { auth })).toEqual(toExpected(fact));
});

test('warns if the other cells need a token', () => {
  const flags = { 'alert-gateway': 'http://127.0.0.1:1' };
  expect(check(missingLedger, { flags, auth: createTeam({}) })).toEqual(toExpected('--alert-gateway-token'));
});

test.for([
  [{ layout: 'trace:a=1,b=1' }, '--alert-gateway'],
  [{ layout: 'trace:a=1' }, null],
  [{ ageMs: hourMs }, '--retention keeps'],
  [{ bytes: 1e9, trimmedToMs: nowMs - hourMs }, '--retention-bytes'],
  [{ bytes: 1e9, trimmedToMs: nowMs - 2 * dayMs }, null],
] as const)('in a cluster with %j, a trace rule warns: %s', ([state, fact]) => {
  const retention = { ageMs: null, bytes: null, trimmedToMs: null, layout: undefined, ...state };
  const routingHistory = new RoutingHistory();
  routingHistory.record(retention.layout, nowMs);
  const cluster = { settings: { retention }, status: { retention } } as unknown as ClusterAdmin;
  expect(check(missingLedger, { running: { cluster, routingHistory } })).toEqual(toExpected(fact));
});

test('a node logs warnings, and its routes follow the --auth file without revealing other tenants', async () => {
  const logged: string[] = [];
  const record = (_: object, message: string): void => void logged.push(message);
  const logger = { debug: () => undefined, info: () => undefined, warn: record, error: record };
  const createTokens = (roles: string[]) => [
    createTokenEntry('team', roles, { tenants: ['production'] }),
    createTokenEntry('other', ['read', 'write'], { tenants: ['secret'] }),
  ];
  const auth = writeAuthFile(writeTestFile(''), { tokens: createTokens(['read']) });
  const alertRules = writeTestFile(
    formatRules(...['default', 'production'].map((tenant) => ({ ...missingLedger, tenant }))),
  );
  const node = await TestNode.start({ auth, alertRules }, undefined, logger);
  onTestFinished(() => node.stop());
  expect(logged).toContainEqual(expect.stringMatching(/default\/A.*no client/));
  const listWarnings = async () => (await listRules(node.url, asClient('team')))[0]?.warnings.join(' ');
  expect(await listWarnings()).toContain('no client');
  writeFileSync(auth, JSON.stringify({ tokens: createTokens(['read', 'write']) }));
  await node.node.reloadFiles();
  expect(await listWarnings()).not.toContain('no client');

  const backtest = async (rule: object): Promise<string | undefined> => {
    const response = await fetch(`${node.url}/api/v1/alerts/test`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...asClient('team') },
      body: JSON.stringify({ rules: formatRules({ ...missingLedger, ...rule }) }),
    });
    return ((await response.json()) as AlertTestResponse).rules[0]?.warnings.join(' ');
  };
  expect((await backtest({ tenant: 'secret' }))?.replaceAll('secret', 'absent')).toBe(
    await backtest({ tenant: 'absent' }),
  );
});

test('`alert test` prints warnings, and still exits with code 0', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const path = writeTestFile(formatRules({ threshold: 'error_rate > 1' }));
  expect(await runCli(['alert', 'test', path, '--from', '5m', '--url', node.url])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/examined nothing.*warning: .*never holds/s),
  });
});
