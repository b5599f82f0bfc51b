/**
 * The alert rules of a soak run, and the transitions that they must produce, once each and in order.
 *
 * Two things can cut a trace's transitions short. Its deletion closes its alert, and hides the firing. And because evaluation waits a
 * minute after each loss of quorum, retention can overtake a rule, which must then report a gap.
 */
import type { AlertTransition } from '../../src/common/alert-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import type { Oracle } from './oracle.ts';
import {
  getRound,
  getShift,
  hasLateSpans,
  lateService,
  natsTenant,
  retentionMs,
  type Tenant,
  type TraceRef,
} from './workload.ts';

interface TraceRule {
  readonly definition: { alert: string; tenant: Tenant; query: string; expire_after?: string };
  readonly shouldFire: (trace: TraceRef) => boolean;
  readonly closingState: 'resolved' | 'expired';
}

const afterMs = 5_000;
/** Gaps need consecutive outages, so they are rare. Without this limit, they would excuse a rule that is stuck. */
const maxSkippedFraction = 0.03;

const traceRules: readonly TraceRule[] = [
  {
    definition: { alert: 'LateSpans', tenant: 'production', query: `{service:shipping} !{service:${lateService}}` },
    shouldFire: (trace) => hasLateSpans(trace.tenant, getRound(trace)),
    closingState: 'resolved',
  },
  {
    definition: {
      alert: 'SomeOrders',
      tenant: natsTenant,
      query: 'service:shipping order.id=/[13579]0$/',
      expire_after: '10s',
    },
    shouldFire: ({ number }) => number % 20 === 10,
    closingState: 'expired',
  },
  {
    definition: { alert: 'AllOrders', tenant: 'staging', query: 'service:shipping' },
    shouldFire: () => true,
    closingState: 'expired',
  },
];

/** The shift changes every minute, and so does the state of this rule, unless an outage makes it miss a window. */
const thresholdRule = {
  alert: 'NightShift',
  tenant: 'production',
  query: 'service:shipping shift=night',
  threshold: 'count > 0',
  window: '1m',
};

export const alertRules = [...traceRules.map(({ definition }) => definition), thresholdRule].map((rule) => ({
  ...rule,
  after: `${afterMs / 1_000}s`,
}));

interface RuleProgress extends TraceRule {
  /** By trace number. */
  readonly states: Map<number, 'open' | 'closed'>;
  /** The numbers of the traces that a gap may have kept from firing. */
  readonly skipped: Set<number>;
  lastFiringMs: number;
  /** The alerts of the overflow that closed after retention had removed their trace IDs. */
  unnamedClosings: number;
}

export class AlertOracle {
  readonly #oracle: Oracle;
  readonly #rules = traceRules.map((rule): RuleProgress => ({
    ...rule,
    states: new Map(),
    skipped: new Set(),
    lastFiringMs: 0,
    unnamedClosings: 0,
  }));
  readonly #thresholdTransitions: AlertTransition[] = [];

  constructor(oracle: Oracle) {
    this.#oracle = oracle;
  }

  /** Throws if the transition is unexpected. `eventTimeMs` is the time of its log entry. */
  record(transition: AlertTransition, eventTimeMs: number): void {
    const isOwner = ({ alert, tenant }: { alert: string; tenant: string }): boolean =>
      alert === transition.alert && tenant === transition.tenant;
    const rule = this.#rules.find(({ definition }) => isOwner(definition));
    const isExpected =
      rule === undefined
        ? isOwner(thresholdRule) && this.#recordThreshold(transition)
        : this.#recordTrace(rule, transition, eventTimeMs - retentionMs);
    if (!isExpected) throw new Error(`unexpected or repeated alert transition: ${JSON.stringify(transition)}`);
  }

  /** Describes a transition that has yet to happen, or returns null if there is none. */
  findMissingTransition(): string | null {
    for (const rule of this.#rules) {
      let excusedCount = rule.unnamedClosings;
      for (const trace of this.#listExpectedTraces(rule)) {
        const state = rule.states.get(trace.number);
        if (state === 'open' && (excusedCount -= 1) >= 0) continue;
        if (state === undefined ? !rule.skipped.has(trace.number) : state === 'open')
          return `${rule.definition.alert} has no ${state === undefined ? 'firing' : rule.closingState} transition for ${this.#oracle.formatTrace(trace)}`;
      }
    }
    return null;
  }

  /** Returns a message for each rule that skipped more than the outages can explain. */
  listStalledRules(durationMs: number): string[] {
    const failures: string[] = [];
    for (const rule of this.#rules) {
      const traces = this.#listExpectedTraces(rule);
      const skippedCount = traces.filter(({ number }) => !rule.states.has(number)).length;
      if (skippedCount > maxSkippedFraction * traces.length)
        failures.push(`${rule.definition.alert} skipped ${skippedCount} of ${traces.length} traces`);
    }
    // Each missed window costs two transitions.
    const { length } = this.#thresholdTransitions;
    if (length < Math.floor(durationMs / minuteMs / 3))
      failures.push(`${thresholdRule.alert} had only ${length} transitions`);
    return failures;
  }

  /** Returns whether the transition is expected. Spans that were sent after `expiryMs` cannot have expired. */
  #recordTrace(rule: RuleProgress, transition: AlertTransition, expiryMs: number): boolean {
    const { state, reason, count, tenant, traceId, timeMs } = transition;
    const getSentMs = (trace: TraceRef): number => this.#oracle.workload.getRoundTimeMs(getRound(trace));
    if (count !== undefined) {
      rule.unnamedClosings += count;
      return state === 'expired';
    }
    if (traceId === undefined) {
      // A gap does not excuse the traces that the rule had passed long before.
      for (const trace of this.#listExpectedTraces(rule))
        if (getSentMs(trace) <= expiryMs && getSentMs(trace) >= rule.lastFiringMs - retentionMs)
          rule.skipped.add(trace.number);
      return state === 'gap';
    }
    const trace = this.#oracle.findSentTrace('an alert event', tenant, traceId);
    const mayHaveExpired = getSentMs(trace) <= expiryMs;
    const previousState = rule.states.get(trace.number);
    if (state === 'gap') {
      rule.skipped.add(trace.number);
      return mayHaveExpired;
    }
    rule.states.set(trace.number, state === 'firing' ? 'open' : 'closed');
    if (state === 'firing') {
      rule.lastFiringMs = timeMs;
      return previousState === undefined && rule.shouldFire(trace);
    }
    if (previousState === undefined || reason === 'deleted')
      return previousState !== 'closed' && this.#oracle.has(trace, 'deleting');
    if (previousState !== 'open') return false;
    if (state === 'resolved') return rule.closingState === 'resolved';
    return mayHaveExpired || rule.definition.expire_after !== undefined;
  }

  #recordThreshold(transition: AlertTransition): boolean {
    const { state, timeMs } = transition;
    const previous = this.#thresholdTransitions.at(-1) ?? { state: 'resolved', timeMs: 0 };
    this.#thresholdTransitions.push(transition);
    if (state === previous.state || timeMs <= previous.timeMs) return false;
    const windowStartMs = timeMs - afterMs - minuteMs;
    if (getShift(windowStartMs) === 'day') return state === 'resolved';
    // The windows after the end of the traffic are empty.
    const { workload } = this.#oracle;
    const hasTraffic = this.#oracle
      .listTraces('acknowledged')
      .some((trace) => workload.getRoundTimeMs(getRound(trace)) >= windowStartMs);
    return state === 'firing' || (state === 'resolved' && !hasTraffic);
  }

  #listExpectedTraces({ definition, shouldFire }: TraceRule): TraceRef[] {
    return this.#oracle
      .listTraces('sent')
      .filter((trace) => trace.tenant === definition.tenant && shouldFire(trace))
      .filter((trace) => !this.#oracle.has(trace, 'deleting'))
      .toArray();
  }
}
