/**
 * Parses a file of alert rules (docs/alerts.md). Anything that would be ignored is an error, because a rule that
 * silently differs from its author's intent fails only when it is needed.
 */
import { type AlertGroupKey, alertGroupKeys } from '../../common/alert-types.ts';
import { limits } from '../../common/limits.ts';
import { defaultTenant, invalidTenantNameMessage, isTenantName } from '../../common/tenants.ts';
import { dayMs, minuteMs } from '../../common/units.ts';
import { parseCount, parseDurationMs, parseUrl } from '../../config/flag-values.ts';
import { InvalidValue } from '../../config/settings.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { toCallSelection } from '../../query/agents/agent-usage.ts';
import { toLevel16Key, toLevel16Query } from '../../query/language/level-16-rules.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import {
  type AlertRule,
  getRuleKey,
  listTraceConjuncts,
  type RuleSet,
  type Threshold,
} from '../../service/alerts/alert-rule.ts';
import { needsMinCount } from '../../service/alerts/window-measurement.ts';
import { requireRuleTenant } from '../auth/rule-tenants.ts';
import { FieldError, Mapping, parseYamlFile } from '../yaml-file.ts';
import { parseThreshold } from './parse-threshold.ts';
import { explainRelativeTest } from '../../query/language/relatives.ts';

export interface RulesFile extends RuleSet {
  /** The rules that have no `tenant` key. */
  readonly implicitTenantRules: ReadonlySet<AlertRule>;
}

const commonKeys = ['alert', 'tenant', 'query', 'after', 'labels', 'annotations'];
const traceKeys = ['expire_after'];
const thresholdKeys = ['threshold', 'window', 'for', 'min_count', 'by'];
const reservedLabels = ['alertname', 'tenant', 'cluster', 'trace_id', 'overflow'];
/** Each event repeats the labels and annotations of its rules, and should fit in a NATS message. */
const maxMapBytes = 2_048;

/** Rules without a tenant get `implicitTenant`. Throws an error whose message starts with the line number. */
export const parseRulesFile = (content: string, implicitTenant = defaultTenant): RulesFile =>
  parseYamlFile(content, (value) => readRuleSet(value, implicitTenant));

export function requireAlertTenants({ rules, implicitTenantRules }: RulesFile, hasOtherTenants: boolean): void {
  for (const rule of rules)
    requireRuleTenant(
      `the alert rule ${rule.alert}`,
      implicitTenantRules.has(rule) ? null : rule.tenant,
      hasOtherTenants,
    );
}

function readRuleSet(value: unknown, implicitTenant: string): RulesFile {
  const file = new Mapping(value, [], 'the file must have a `rules` key: use `rules: []` for no rules');
  file.requireKnownKeys(['url', 'rules']);
  const { rules: items } = file.values;
  if (!Array.isArray(items)) throw file.createError('rules', 'rules must be a list: use `rules: []` for no rules');
  if (items.length > limits.alertRulesMax)
    throw new FieldError(['rules', limits.alertRulesMax], `a file can have at most ${limits.alertRulesMax} rules`);
  const rules = new Map<string, AlertRule>();
  const implicitTenantRules = new Set<AlertRule>();
  for (const [index, item] of items.entries()) {
    const fields = new Mapping(item, ['rules', index], 'a rule must have keys such as `alert` and `query`');
    const rule = addLevel16Rule(readRule(fields, implicitTenant));
    if (rules.has(getRuleKey(rule))) throw fields.createError('alert', `another rule is already named ${rule.alert}`);
    rules.set(getRuleKey(rule), rule);
    if (!('tenant' in fields.values)) implicitTenantRules.add(rule);
  }
  const digest = sha256Hex(Buffer.from(JSON.stringify(value))).slice(0, 8);
  const url = 'url' in file.values ? file.read('url', parseLinkUrl) : null;
  const warnings = 'url' in file.values && url === null ? [urlWarning] : [];
  return { url, warnings, rules: [...rules.values()], digest, implicitTenantRules };
}

const urlWarning =
  'The `url` of the file is not a plain HTTP or HTTPS URL, so alerts are sent without links. Quorate does not expand variables: substitute them in the file.';
/** Stricter than the parsers of both JavaScript and Go, and excludes the syntax of variables and templates. */
const linkUrlPattern =
  /^https?:\/\/(?:[\w.~!:-]+@)?(?:[\p{L}\d_.-]+|\[[\da-f:.]+\])(?::\d*)?(?:[/?#](?:[^\s\p{Cc}%${}<>\\]|%[\da-f]{2})*)?$/iu;

/** Returns null if the URL is unusable. Alertmanager would reject every alert that links to it. */
function parseLinkUrl(text: string): string | null {
  const url = parseUrl(text);
  return typeof url === 'string' && linkUrlPattern.test(url) ? url : null;
}

function readRule(fields: Mapping, implicitTenant: string): AlertRule {
  fields.requireKnownKeys([...commonKeys, ...traceKeys, ...thresholdKeys]);
  const common = {
    alert: fields.read('alert', parseRuleName),
    tenant: fields.read('tenant', parseTenant, implicitTenant),
    query: fields.read('query', String, ''),
    afterMs: fields.read('after', parseDelayMs, '1m'),
    labels: readStringMap(fields, 'labels'),
    annotations: readStringMap(fields, 'annotations'),
  };
  if (!('threshold' in fields.values)) {
    fields.rejectKeys(['by'], 'requires a threshold. A trace rule has one alert for each trace');
    fields.rejectKeys(thresholdKeys, 'requires a threshold. To delay a trace rule, use `after`');
    const expireAfterMs = fields.read('expire_after', parseDurationMs, '24h');
    return { kind: 'trace', ...common, traces: fields.read('query', parseTraceQuery), expireAfterMs };
  }
  fields.rejectKeys(traceKeys, 'applies only to rules without a threshold');
  const threshold = fields.read('threshold', parseThreshold);
  if (!needsMinCount(threshold.measure))
    fields.rejectKeys(['min_count'], 'applies only to error_rate, avg, min, max and percentiles');
  return {
    kind: 'threshold',
    ...common,
    ...threshold,
    traces: fields.read('query', (text) => parseThresholdQuery(text, threshold), ''),
    windowMs: fields.read('window', parseWindowMs, '5m'),
    forMs: fields.read('for', parseDelayMs, '0s'),
    minCount: fields.read('min_count', (text) => parseCount(text, { min: 1, max: 1e9 }), '1'),
    by: readGroupKeys(fields, threshold, common.labels),
  };
}

function addLevel16Rule(rule: AlertRule): AlertRule {
  const query = toLevel16Query(rule.query);
  let level16 = query === rule.query ? rule : { ...rule, traces: parseQuery(query).traces };
  if (level16.kind === 'threshold' && level16.measure.kind === 'distinct') {
    const operand = toLevel16Key(level16.measure.operand);
    if (operand !== level16.measure.operand) level16 = { ...level16, measure: { ...level16.measure, operand } };
  }
  return level16 === rule ? rule : { ...rule, level16: { ...level16, isLevel16: true } };
}

/** Accepts a list, or a single key. */
function readGroupKeys(rule: Mapping, { measure }: Threshold, labels: AlertRule['labels']): AlertGroupKey[] {
  const { by = [] } = rule.values;
  const createError = (message: string): FieldError => rule.createError('by', `by: ${message}`);
  const keys: AlertGroupKey[] = [];
  for (const item of Array.isArray(by) ? (by as unknown[]) : [by]) {
    const name = typeof item === 'string' ? item.trim() : '';
    if (name === '' || /[\s,]/.test(name)) throw createError('use a list of keys, such as [service, version]');
    const key = alertGroupKeys.find((candidate) => candidate === name);
    if (key === undefined)
      throw createError(
        `cannot group by ${JSON.stringify(name.slice(0, 64))}: use only ${alertGroupKeys.join(', ')}, because group values are sent to receivers and outlive deletions`,
      );
    if (keys.includes(key)) throw createError(`${key} is listed twice`);
    if (Object.hasOwn(labels, key))
      throw createError(`${key} is also in labels: remove that label, because each group sets its own`);
    keys.push(key);
  }
  if (measure.kind === 'cost' && keys.length > 1) throw createError('a cost rule can have only one key');
  return keys;
}

function readStringMap(rule: Mapping, key: 'labels' | 'annotations'): Record<string, string> {
  const map = new Mapping(
    rule.values[key] || {},
    [...rule.path, key],
    `${key} must be a mapping, such as { team: payments }`,
  );
  if (key === 'labels') map.rejectKeys(reservedLabels, 'is a label that Quorate sets');
  const entries = Object.keys(map.values).map((name) => {
    if (/^(?!__)[a-z_]\w*$/i.test(name)) return [name, map.read(name, String)] as const;
    throw map.createError(
      name,
      `${JSON.stringify(name.slice(0, 64))} is not a valid name: use a letter, followed by letters, digits or underscores`,
    );
  });
  if (Buffer.byteLength(JSON.stringify(entries)) > maxMapBytes)
    throw rule.createError(key, `${key} must not exceed ${maxMapBytes} bytes`);
  return Object.fromEntries(entries);
}

const parseRuleName = (text: string): string | InvalidValue =>
  /^\P{C}{1,100}$/u.test(text) ? text : new InvalidValue('must be 1 to 100 printable characters');

const parseTenant = (text: string): string | InvalidValue =>
  isTenantName(text) ? text : new InvalidValue(invalidTenantNameMessage);

const parseDelayMs = (text: string): number | InvalidValue => (/^0[smh]?$/.test(text) ? 0 : parseDurationMs(text));

function parseWindowMs(text: string): number | InvalidValue {
  const windowMs = parseDurationMs(text);
  const isValid = typeof windowMs === 'number' && windowMs % minuteMs === 0 && windowMs <= 31 * dayMs;
  return isValid ? windowMs : new InvalidValue('must be a whole number of minutes from 1m to 31d');
}

function parseRuleQuery(text: string): TraceCondition {
  // YAML keeps these quotes, so the rule would search for its own text.
  if (/^[\u2018\u201C].*[\u2019\u201D]$/s.test(text))
    throw new Error('replace the typographic quotes with single quotes');
  const { traces, lastMs } = parseQuery(text);
  if (lastMs !== null) throw new Error('a rule cannot use `last:`. Use `after` or `window` instead');
  return traces;
}

function parseTraceQuery(text: string): TraceCondition {
  const traces = parseRuleQuery(text);
  const reason = explainRelativeTest('a trace rule', traces);
  if (reason !== null) throw new Error(`${reason}: count such spans with a threshold rule`);
  const kinds = listTraceConjuncts(traces).map(({ kind }) => kind);
  if (kinds.includes('or')) throw new Error('`or` cannot join groups: move it inside the braces, or write two rules');
  if (text === '' || !kinds.includes('some'))
    throw new Error('a rule needs a span to trigger it: add a positive group, such as {service:payment}');
  return traces;
}

function parseThresholdQuery(text: string, { measure }: Threshold): TraceCondition {
  const traces = parseRuleQuery(text);
  if (measure.kind === 'cost' && toCallSelection(traces) === null)
    throw new Error('cost is counted per call: remove braces and trace-level conditions');
  return traces;
}
