/**
 * Finds the names in a rule's query that no span has, which are probably misspelled. The number of examined spans cannot
 * reveal one that is in a second group, or in one branch of an `or`.
 */
import { dayMs, hourMs, minuteMs } from '../../common/units.ts';
import { everySpan, matchAttribute, type SpanCondition, type TraceCondition } from '../../query/language/query.ts';
import { scanSpans } from '../../query/scan/span-scan.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../../query/time/time-range.ts';
import type { ReadViewFactory } from '../views/read-views.ts';
import type { AlertRule } from './alert-rule.ts';

type Name = readonly [description: string, name: string, condition: SpanCondition];

/** Each name costs a search. */
const maxNamesPerRule = 10;
const maxQuotedLength = 128;

/** Omits negated conditions, which cannot keep a rule from firing if their name is wrong. */
function listRequiredNames(condition: TraceCondition | SpanCondition): Name[] {
  if (condition.kind === 'and' || condition.kind === 'or') return condition.operands.flatMap(listRequiredNames);
  if (condition.kind === 'some') return listRequiredNames(condition.spans);
  if (condition.kind === 'attribute' && condition.key !== null)
    return [['attribute', condition.key, matchAttribute(condition.key, { kind: 'exists' })]];
  if ((condition.kind === 'service' || condition.kind === 'operation') && condition.test.kind === 'equals')
    return [[condition.kind, condition.test.text, condition]];
  return [];
}

/** Resolves with null if the search did not finish. */
async function hasSpan(views: ReadViewFactory, condition: SpanCondition, range: TimeRangeMs): Promise<boolean | null> {
  const state = { isFound: false };
  const { searchedToNs } = await views.withView('stale', { kind: 'search' }, (view) =>
    scanSpans(
      { condition, time: toTimeRangeNs(range) },
      view,
      () => void (state.isFound = true),
      () => state.isFound,
    ),
  );
  return state.isFound || (searchedToNs === null ? false : null);
}

/** Returns warnings. A range without any spans has none, because the rule then reports that it examined nothing. */
export async function checkNames(
  rule: AlertRule,
  allViews: ReadViewFactory,
  range: TimeRangeMs,
  period: string,
): Promise<string[]> {
  const views = allViews.narrowToTenant(rule.tenant);
  // A keyword such as `model:` tests the attributes of many SDKs, which the query does not name.
  const names = listRequiredNames(rule.traces).filter(([, name]) => rule.query.includes(name));
  const conditions = new Map(
    names.map(([kind, name, condition]) => [`${kind} ${JSON.stringify(name.slice(0, maxQuotedLength))}`, condition]),
  );
  const warnings: string[] = [];
  for (const [subject, condition] of [...conditions].slice(0, maxNamesPerRule))
    if ((await hasSpan(views, condition, range)) === false)
      warnings.push(`No span in ${period} has the ${subject}: check its spelling.`);
  return warnings.length > 0 && (await hasSpan(views, everySpan, range)) === true ? warnings : [];
}

interface CachedCheck {
  warnings: readonly string[];
  expiresAtMs: number;
}

/** Checks the loaded rules on demand, one at a time. The web UI polls the listing, so results are cached. */
export class NameChecker {
  readonly #views: ReadViewFactory;
  readonly #checks = new WeakMap<AlertRule, CachedCheck>();
  #lastCheck: Promise<void> = Promise.resolve();

  constructor(views: ReadViewFactory) {
    this.#views = views;
  }

  getWarnings(rule: AlertRule): readonly string[] {
    return this.#checks.get(rule)?.warnings ?? [];
  }

  /** Repeats the checks that are out of date. Never rejects: after a failed read, the previous result stands. */
  refresh(rules: readonly AlertRule[]): Promise<void> {
    const { clock } = this.#views.node.context.platform;
    for (const rule of rules) {
      const check = this.#checks.get(rule) ?? { warnings: [], expiresAtMs: -Infinity };
      if (clock.monotonicMs() < check.expiresAtMs) continue;
      this.#checks.set(rule, Object.assign(check, { expiresAtMs: Infinity }));
      this.#lastCheck = this.#lastCheck.then(async () => {
        const nowMs = Math.floor(clock.nowMs());
        const range = { fromMs: nowMs - dayMs, toMs: nowMs + hourMs };
        check.warnings = await checkNames(rule, this.#views, range, 'the last day').catch(() => check.warnings);
        check.expiresAtMs = clock.monotonicMs() + minuteMs;
      });
    }
    return this.#lastCheck;
  }
}
