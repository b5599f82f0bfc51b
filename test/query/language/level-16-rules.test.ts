/** Rules keep the meaning of release 1.2.0 below format level 17, and recorded archive rules keep it for good. */
import { describe, expect, test } from 'vitest';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import { parseQueryRules } from '../../../src/api/archive/query-rules-file.ts';
import { formatRecordedRule, parseRecordedRule, toLevel16Query } from '../../../src/query/language/level-16-rules.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { getPrimarySpanCondition } from '../../../src/query/language/query-rewrites.ts';
import { emptyRetentionRecord, planRetentionRecord } from '../../../src/replication/policy/retention-plan.ts';
import { asNodeId, type QueryRule } from '../../../src/raft/types.ts';
import { getRuleAtLevel } from '../../../src/service/alerts/alert-rule.ts';
import { getQueryRulesAtLevel } from '../../../src/replication/upgrade/rule-meaning.ts';
import { computeRulesDigest } from '../../../src/store/log/query-rules.ts';

const xrayId = '1-6b3a1f00-4bf92f3577b34da6a3ce929d';
const columnTests = [
  'failed=true',
  'failed!=true',
  'duration_ms>500',
  'span_id=00f067aa0ba902b7',
  'parentSpanId=00f067aa0ba902b7',
  'statusMessage=timeout',
  'otel.status_description=timeout',
];
const quoteKey = (term: string): string => term.replace(/^[\w.]+/, '"$&"');

test.each([
  ...columnTests.map((term) => [term, quoteKey(term)]),
  [`trace_id=${xrayId}`, `"trace_id"=${xrayId}`],
  [`span.trace_id=${xrayId}`, `"span.trace_id"=${xrayId} or -"span.trace_id"=* "trace_id"=${xrayId}`],
  ['{to:/a/ -failed=true} !{-to:*}', '{quorate.primary_to:/a/ -"failed"=true} !{-quorate.primary_to:*}'],
])('at level 16, %s means %s', (text, meaning) => {
  expect(parseQuery(toLevel16Query(text))).toEqual(parseQuery(meaning));
  expect(parseQuery(text)).not.toEqual(parseQuery(meaning));
});

test.each(['', 'error', 'span.failed=true', '"failed"=true', 'note="failed=true to:a"', 'tool:pay', 'serviceName=a'])(
  '%j has one meaning at every level',
  (text) => expect(toLevel16Query(text)).toBe(text),
);

test.each(columnTests)('the recorded rule %s tests only the attribute, and keeps its text', (text) => {
  const attributeQuery = parseQuery(quoteKey(text));
  expect(parseRecordedRule(text)).toEqual(getPrimarySpanCondition(attributeQuery.traces));
  expect(formatRecordedRule(attributeQuery)).toBe(text);
});

describe('an archive rule', () => {
  const config = {
    redaction: null,
    retention: { ageMs: null, bytes: null },
    archive: { keep: [{ service: '*', days: 8 }] },
  };
  const readRules = (query: string): readonly QueryRule[] =>
    parseQueryRules(JSON.stringify({ rules: [{ name: 'kept', query, keep: '400d' }] }), config);
  const recordedBy120 = (query: string): QueryRule[] => [
    { name: 'kept', tenant: 'default', query, samplePpm: 1_000_000, days: 400 },
  ];

  test.each(columnTests)('with %s is that of 1.2.0 at level 16, and selects what a search does at level 17', (text) => {
    const rules = readRules(text);
    expect(computeRulesDigest(getQueryRulesAtLevel(rules, 16))).toBe(computeRulesDigest(recordedBy120(text)));
    expect(getQueryRulesAtLevel(rules, 17).map(({ query }) => parseRecordedRule(query))).toEqual([
      getPrimarySpanCondition(parseQuery(text).traces),
    ]);
  });

  test.each([
    ['service:pay failed=true', 'service:pay failed=true', false],
    ['duration_ms>500', 'duration_ms>500', false],
    ['service:pay -"failed"=true', 'service:pay -failed=true', false],
    ['service:pay -failed=true', 'service:pay -failed=true', true],
  ])('with %s, recorded as %s, keeps that rule until a confirmation: %s', (text, recorded, needsConfirmation) => {
    const rules = readRules(text);
    const record = { ...emptyRetentionRecord, 'archive-rules': { version: 1, value: recordedBy120(recorded) } };
    const voters = [{ node: asNodeId('n1'), flags: { 'archive-rules': rules }, confirmations: [] }];
    const planned = planRetentionRecord(record, { voters, isSufficient: () => true })['archive-rules'];
    expect(planned.value).toEqual([...(needsConfirmation ? recordedBy120(recorded) : []), ...rules]);
  });
});

describe('an alert rule', () => {
  const readRule = (fields: object, level: number) =>
    parseRulesFile(JSON.stringify({ rules: [{ alert: 'Test', ...fields }] })).rules.map((rule) =>
      getRuleAtLevel(rule, level),
    );

  test.each([
    [16, '"failed"=true quorate.primary_to:crm'],
    [17, 'failed=true to:crm'],
  ])('at level %i selects %s', (level, meaning) => {
    const query = 'failed=true to:crm';
    expect(readRule({ query }, level).map(({ traces }) => traces)).toEqual([parseQuery(meaning).traces]);
  });

  test.each([
    ['span_id', '"span_id"'],
    ['root.to', 'root.quorate.primary_to'],
    ['user.id', 'user.id'],
  ])('counts the distinct values of %s, and at level 16 those of %s', (key, level16Key) => {
    const fields = { threshold: `distinct(${key}) > 5` };
    expect(readRule(fields, 17)).toMatchObject([{ measure: { operand: key } }]);
    expect(readRule(fields, 16)).toMatchObject([{ measure: { operand: level16Key } }]);
  });
});
