/**
 * Reads the `--archive-rules` file (docs/retention.md). A rule that would not keep what its author meant is an error,
 * because the traces would be gone by the time that anyone noticed.
 */
import { readFile } from 'node:fs/promises';
import { limits } from '../../common/limits.ts';
import { anyTenant, defaultTenant, invalidTenantNameMessage, isTenantName } from '../../common/tenants.ts';
import { dayMs } from '../../common/units.ts';
import { findAmbiguousMinutes, parseRetentionMs } from '../../config/flag-values.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { createInvalidFileError, InvalidValue } from '../../config/settings.ts';
import { decodeTextFile } from '../../platform/text-file.ts';
import { formatRecordedRule, parseRecordedRule, toLevel16Query } from '../../query/language/level-16-rules.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import { type LeafCondition, negateIf } from '../../query/language/query.ts';
import type { QueryRule } from '../../raft/types.ts';
import { findKeepDays } from '../../store/log/keep-rules.ts';
import { listRedactionWarnings } from '../alerts/warnings/redaction-warnings.ts';
import { canMatchAll, listLiterals } from '../alerts/warnings/satisfiability.ts';
import { rejectHashedComparisons } from '../query/hashed-comparisons.ts';
import type { AuthSetup } from '../auth/auth-files.ts';
import { requireRuleTenant } from '../auth/rule-tenants.ts';
import { FieldError, Mapping, parseYamlFile } from '../yaml-file.ts';
import { explainRelativeTest } from '../../query/language/relatives.ts';

export interface QueryRulesConfig extends Pick<NodeConfig, 'redaction' | 'retention'> {
  readonly archive: Pick<NonNullable<NodeConfig['archive']>, 'keep'>;
}

const allPpm = 1_000_000;
/** Their meaning is fixed for a format level, and no test of them is slow. */
const allowedKinds: ReadonlySet<LeafCondition['kind']> = new Set([
  'service',
  'operation',
  'version',
  'writer',
  'span-kind',
  'status',
  'status-message',
  'span-id',
  'root',
  'duration',
  'attribute',
]);

/** Rejects with a one-line error. */
export async function loadQueryRules(
  path: string,
  config: QueryRulesConfig,
  auth: Pick<AuthSetup, 'addTenantCheck'>,
): Promise<readonly QueryRule[]> {
  try {
    const namedTenants = new Map<string, string | null>();
    const rules = parseQueryRules(decodeTextFile(await readFile(path)), config, namedTenants);
    auth.addTenantCheck((hasOtherTenants) => {
      for (const [name, tenant] of namedTenants) requireRuleTenant(`the archive rule ${name}`, tenant, hasOtherTenants);
    });
    return rules;
  } catch (error) {
    throw createInvalidFileError('archive-rules', path, error);
  }
}

/**
 * Throws an error whose message starts with the line number. Adds each rule's name to `namedTenants`, with its tenant as
 * written, or null if it has none.
 */
export const parseQueryRules = (
  content: string,
  config: QueryRulesConfig,
  namedTenants = new Map<string, string | null>(),
): readonly QueryRule[] =>
  parseYamlFile(content, (value) => {
    const file = new Mapping(value, [], 'the file must have a `rules` key: use `rules: []` for no rules');
    file.requireKnownKeys(['rules']);
    const { rules: items } = file.values;
    if (!Array.isArray(items)) throw file.createError('rules', 'rules must be a list: use `rules: []` for no rules');
    const rules: QueryRule[] = [];
    for (const [index, item] of items.entries()) {
      const fields = new Mapping(item, ['rules', index], 'a rule must have keys such as `name`, `query` and `keep`');
      const rule = readRule(fields, config);
      if (rules.some(({ name }) => name === rule.name))
        throw fields.createError('name', `another rule is already named ${rule.name}`);
      rules.push(rule);
      namedTenants.set(rule.name, 'tenant' in fields.values ? rule.tenant : null);
      const problem = findExceededLimit(rules);
      if (problem !== null) throw new FieldError(fields.path, problem);
    }
    return rules;
  });

function findExceededLimit(rules: readonly QueryRule[]): string | null {
  const { archiveRulesMax, archiveRuleBytesMax, archiveRulePeriodsMax } = limits;
  if (rules.length > archiveRulesMax) return `a file can have at most ${archiveRulesMax} rules`;
  if (Buffer.byteLength(rules.map(({ name, query }) => name + query).join('')) > archiveRuleBytesMax)
    return `the names and queries can have at most ${archiveRuleBytesMax} bytes in total`;
  return new Set(rules.map(({ days }) => days)).size > archiveRulePeriodsMax
    ? `the rules can have at most ${archiveRulePeriodsMax} different periods, because each has its own files`
    : null;
}

function readRule(fields: Mapping, { archive, retention, redaction }: QueryRulesConfig): QueryRule {
  fields.requireKnownKeys(['name', 'query', 'sample', 'keep', 'tenant']);
  if (!('query' in fields.values || 'sample' in fields.values))
    throw new FieldError(fields.path, 'a rule needs a query, a sample, or both');
  const rule = {
    name: fields.read('name', parseName),
    tenant: fields.read('tenant', parseTenant, defaultTenant),
    ...('query' in fields.values ? fields.read('query', (text) => normalizeQuery(text, redaction)) : { query: '' }),
    samplePpm: fields.read('sample', parseSamplePpm, '100%'),
    days: fields.read('keep', parseDays),
  };
  const defaultDays = findKeepDays(archive.keep, rule.tenant === anyTenant ? undefined : rule.tenant, '*');
  if (defaultDays === Infinity)
    throw fields.createError('keep', "other traces are kept forever: give them a period, as in --archive-keep '*=30d'");
  if (rule.days * dayMs <= (retention.ageMs ?? 0))
    throw fields.createError('keep', 'keep must be longer than --retention, for which every trace is kept anyway');
  if (rule.days <= defaultDays)
    throw fields.createError(
      'keep',
      `keep must be longer than the ${defaultDays}d of --archive-keep: a rule never shortens a period`,
    );
  return rule;
}

const parseName = (text: string): string | InvalidValue =>
  /^[\p{L}\d][\p{L}\d ._-]{0,63}$/u.test(text)
    ? text
    : new InvalidValue('is not a valid name: use up to 64 letters, digits, spaces, dots, hyphens and underscores');

const parseTenant = (text: string): string | InvalidValue =>
  text === anyTenant || isTenantName(text) ? text : new InvalidValue(invalidTenantNameMessage);

function parseDays(text: string): number | InvalidValue {
  const durationMs = parseRetentionMs(text);
  return typeof durationMs === 'number' && durationMs > 0 && durationMs % dayMs === 0
    ? durationMs / dayMs
    : (findAmbiguousMinutes(text) ?? new InvalidValue('is not a whole number of days, such as 400d or 7y'));
}

function parseSamplePpm(text: string): number | InvalidValue {
  const [, percent] = /^(\d{1,3}(?:\.\d{1,4})?) ?%$/.exec(text) ?? [];
  const ppm = Math.round((Number(percent) * allPpm) / 100);
  return ppm > 0 && ppm <= allPpm ? ppm : new InvalidValue('is not a percentage from 0.0001% to 100%');
}

function normalizeQuery(text: string, redaction: NodeConfig['redaction']): Pick<QueryRule, 'query' | 'level16'> {
  if (text === '') throw new Error('it is empty: omit the key to sample all traces');
  const query = parseQuery(text);
  const { traces, lastMs } = query;
  if (traces.kind !== 'some' || lastMs !== null)
    throw new Error('it must be a condition on a single span, without `last:`, `trace>` or several `{...}` groups');
  const reason = explainRelativeTest('it', traces);
  if (reason !== null) throw new Error(reason);
  for (const { condition } of listLiterals(traces.spans)) {
    const isKeyword = condition.kind === 'attribute' && (condition.key === null || !text.includes(condition.key));
    if (!allowedKinds.has(condition.kind) || isKeyword || ('test' in condition && condition.test.kind === 'pattern'))
      throw new Error(
        'it can test only the service, operation, version, writer, kind, status, status message, span ID, duration, `root` and named attributes, without patterns, `text:` or the keywords for AI agents',
      );
  }
  if (!canMatchAll([traces.spans])) throw new Error('its conditions contradict each other: join them with `or`');
  if (/\$\{|\{\{/.test(text)) throw new Error('it contains a variable or template, which Quorate does not expand');
  rejectHashedComparisons({ traces }, redaction);
  const [warning] = redaction === null ? [] : listRedactionWarnings({ traces }, redaction, 'rule');
  if (warning !== undefined) throw new Error(warning);
  const recorded = formatRecordedRule(query);
  const recordedAtLevel16 = formatRecordedRule(parseQuery(toLevel16Query(text)));
  if (recorded === recordedAtLevel16) return { query: recorded };
  const isIncluded = !canMatchAll([parseRecordedRule(recordedAtLevel16), negateIf(true, traces.spans)]);
  return { query: recorded, level16: { query: recordedAtLevel16, isIncluded } };
}
