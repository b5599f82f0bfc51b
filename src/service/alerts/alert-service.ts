/** The alert rules of one node: it runs the evaluator, reports the committed state, and serves backtests. */
import type { AlertHistory } from '../../common/alert-history-types.ts';
import type {
  AlertBacktest,
  AlertDeliveryFailure,
  AlertRuleStatus,
  AlertTestResponse,
} from '../../common/alert-types.ts';
import { describeGaps } from '../../common/gaps.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { TimeRangeMs } from '../../query/time/time-range.ts';
import { Visibility } from '../../query/visibility.ts';
import type { AlertSnapshot } from '../../raft/types.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import type { Consistency } from '../views/consistency.ts';
import type { EventFeed } from '../events.ts';
import type { ReadResources } from '../read-resources.ts';
import { ReadViewFactory } from '../views/read-views.ts';
import type { QueryControl } from '../views/long-query.ts';
import { AlertEvaluator, type AlertEvaluatorOptions, checkpointIntervalMs } from './alert-evaluator.ts';
import { type AlertHistoryRequest, readAlertHistory } from './alert-history.ts';
import { AlertOutbox } from './alert-outbox.ts';
import { supportedFormatLevels } from '../../raft/format-level.ts';
import { hasLevel16Rules } from '../../replication/upgrade/rule-meaning.ts';
import { type AlertRule, getRuleAtLevel, type RuleSet } from './alert-rule.ts';
import type { ThresholdSource } from './alert-round.ts';
import { type AlertState, decodeAlertState, findRuleState } from './alert-state.ts';
import { type BacktestOptions, backtestRule } from './backtest.ts';
import { describeRuleStatus } from './rule-status.ts';
import { NameChecker } from './unseen-names.ts';

interface AlertServiceDeps extends Pick<ThresholdSource, 'toReads'> {
  readonly node: RaftNode;
  readonly resources: ReadResources;
  readonly events: EventFeed;
}

export interface AlertingOptions extends Pick<AlertEvaluatorOptions, 'getRuleSet' | 'estimateCost' | 'checkCells'> {
  readonly hasWebhook: boolean;
}

export interface BacktestRequest extends TimeRangeMs, Pick<BacktestOptions, 'estimateCost' | 'onGap'> {
  readonly rules: readonly AlertRule[];
  readonly consistency: Consistency | null;
  readonly isCanceled?: () => boolean;
}

export interface Backtester {
  backtest(request: BacktestRequest): Promise<AlertTestResponse>;
  runLong<Result>(control: QueryControl, read: (backtester: Backtester) => Promise<Result>): Promise<Result>;
}

const noRules: RuleSet = { url: null, rules: [], digest: '' };
const nameCheckWaitMs = 1_000;

export class AlertService {
  readonly outbox: AlertOutbox;
  readonly #deps: AlertServiceDeps;
  readonly #nameChecker: NameChecker;
  /** When each rule without a state was first listed. Its lag counts from then. */
  readonly #waitingSinceMs = new WeakMap<AlertRule, number>();
  readonly #deliveryFailures = new Map<string, AlertDeliveryFailure>();
  readonly #level16RuleSets = new WeakMap<RuleSet, RuleSet>();
  #getRuleSet = (): RuleSet => noRules;
  #evaluator: AlertEvaluator | null = null;
  #decoded: { readonly snapshot: AlertSnapshot | undefined; readonly state: AlertState } | null = null;

  constructor(deps: AlertServiceDeps) {
    this.#deps = deps;
    this.outbox = new AlertOutbox(deps.node.context, deps.events);
    this.#nameChecker = new NameChecker(new ReadViewFactory(deps.node, deps.resources, Visibility.all));
  }

  /** From now on, this node evaluates the rules whenever it is the leader. */
  start(options: AlertingOptions): void {
    const { node, resources, toReads } = this.#deps;
    this.#getRuleSet = options.getRuleSet;
    this.#evaluator = new AlertEvaluator({
      ...options,
      getRuleSet: () => this.ruleSet,
      toReads,
      getDeliveryFailures: () => [...this.#deliveryFailures.values()],
      views: new ReadViewFactory(node, resources, Visibility.all),
      getDeliveredIndex: () => (options.hasWebhook ? this.outbox.deliveredIndex : null),
    });
  }

  async close(): Promise<void> {
    await Promise.all([this.#evaluator?.close(), this.#nameChecker.refresh([])]);
  }

  /** The rules with their meaning at the cluster's format level. It is the same object until either changes. */
  get ruleSet(): RuleSet {
    const ruleSet = this.#getRuleSet();
    const level = this.#formatLevel;
    if (!hasLevel16Rules(level)) return ruleSet;
    return this.#level16RuleSets.getOrInsertComputed(ruleSet, () => ({
      ...ruleSet,
      rules: ruleSet.rules.map((rule) => getRuleAtLevel(rule, level)),
    }));
  }

  get #formatLevel(): number {
    return this.#deps.node.group?.replica.status.formatLevel ?? supportedFormatLevels.newest;
  }

  /** Lets operators compare the rules of the nodes, and gateways detect that they must keep traces whole. */
  get summary(): { readonly digest: string; readonly hasTraceRules: boolean } | null {
    const { rules, digest } = this.ruleSet;
    return this.#evaluator && { digest, hasTraceRules: rules.some(({ kind }) => kind === 'trace') };
  }

  /** The committed state. It is the same object until the next `alert` entry, and must not be modified. */
  get state(): AlertState {
    const snapshot = this.#deps.node.group?.metadata.current.alerts;
    if (this.#decoded === null || this.#decoded.snapshot !== snapshot)
      this.#decoded = { snapshot, state: decodeAlertState(snapshot) };
    return this.#decoded.state;
  }

  /** Records the outcome of this node's latest delivery to a target. Null means success, or that it no longer delivers. */
  reportDelivery(target: string, error: string | null): void {
    const sinceMs =
      this.#deliveryFailures.get(target)?.sinceMs ?? Math.floor(this.#deps.node.context.platform.clock.nowMs());
    if (error === null) this.#deliveryFailures.delete(target);
    else this.#deliveryFailures.set(target, { target, error, sinceMs });
  }

  /** Only the leader delivers, so other nodes report what it has committed. */
  get deliveryFailures(): readonly AlertDeliveryFailure[] {
    const isLeader = this.#deps.node.group?.replica.status.role === 'leader';
    return isLeader ? [...this.#deliveryFailures.values()] : (this.state.deliveryFailures ?? []);
  }

  /** Whether this node has rules, but knows no leader to evaluate them. The lag shows that only a minute later. */
  get isStopped(): boolean {
    return this.ruleSet.rules.length > 0 && this.#deps.node.group?.replica.status.leader == null;
  }

  /** Describes this node's rules for a client, or all of them if `access` is null. It needs no quorum. */
  list(access: ReadAccess | null): AlertRuleStatus[] {
    return this.#listRules(access).map((rule) => this.#describe(rule));
  }

  /** Updates the warnings about names that no span has. If that takes long, a later listing has them. */
  async checkNames(access: ReadAccess): Promise<void> {
    const sleeper = new Sleeper(this.#deps.node.context.platform.clock);
    const timeout = sleeper.sleep(nameCheckWaitMs);
    await Promise.race([this.#nameChecker.refresh(this.#listRules(access)), timeout]);
    sleeper.wake();
  }

  #listRules(access: ReadAccess | null): AlertRule[] {
    const visibility = access === null ? Visibility.all : Visibility.forClient(access);
    return this.ruleSet.rules.filter(({ tenant }) => visibility.allowsTenant(tenant));
  }

  #describe(rule: AlertRule): AlertRuleStatus {
    const { filteredLog } = this.#deps.node.context;
    return describeRuleStatus(rule, findRuleState(this.state, rule), {
      lagMs: this.computeLagMs(rule),
      nameWarnings: this.#nameChecker.getWarnings(rule),
      coverage: findRuleState(this.#evaluator?.draftState ?? this.state, rule)?.coverage,
      isDeleted: (traceId) => filteredLog.listDeletingTenants(Buffer.from(traceId, 'hex')).includes(rule.tenant),
    });
  }

  /** A follower knows only the last checkpoint, so it notices a stalled evaluation a minute later than the leader. */
  computeLagMs(rule: AlertRule): number {
    const { node, events } = this.#deps;
    const { limits, platform } = node.context;
    const nowMs = node.group === null || node.stoppingError !== null ? platform.clock.nowMs() : events.logTimeMs;
    const draftState = this.#evaluator?.draftState ?? null;
    if (!this.#waitingSinceMs.has(rule)) this.#waitingSinceMs.set(rule, nowMs);
    const caughtUpAtMs = findRuleState(draftState ?? this.state, rule)?.caughtUpAtMs ?? this.#waitingSinceMs.get(rule);
    const expectedAgeMs = limits.alertRoundMs + (draftState === null ? checkpointIntervalMs : 0);
    return Math.max(0, Math.round(nowMs - (caughtUpAtMs ?? nowMs) - expectedAgeMs));
  }

  /** Reports what the rules would have done. Rejects with the errors of `readWithConsistency`. */
  backtest(request: BacktestRequest, access: ReadAccess): Promise<AlertTestResponse> {
    return this.getBacktester(access).backtest(request);
  }

  getBacktester(access: ReadAccess): Backtester {
    const toBacktester = (views: ReadViewFactory): Backtester => ({
      backtest: (request) => this.#backtest(request, views),
      runLong: (control, read) => views.runLong(control, (longViews) => read(toBacktester(longViews))),
    });
    return toBacktester(new ReadViewFactory(this.#deps.node, this.#deps.resources, Visibility.forClient(access)));
  }

  async #backtest(request: BacktestRequest, views: ReadViewFactory): Promise<AlertTestResponse> {
    const { node, events, toReads } = this.#deps;
    const { clock } = node.context.platform;
    const { fromMs, isCanceled } = request;
    const { query } = views;
    const rules = request.rules.map((rule) => getRuleAtLevel(rule, this.#formatLevel));
    const nowMs = Math.floor(events.logTimeMs);
    const toMs = Math.min(request.toMs, nowMs);
    const endMs = query?.deadlineMs ?? clock.monotonicMs() + node.context.limits.alertTestMs;
    const { gaps } = await views.withContext(request.consistency, async () => ({}));
    for (const gap of gaps) request.onGap?.(gap);
    const results: AlertBacktest[] = [];
    const onProgress = (fraction: number): void =>
      query?.progress.setFraction((results.length + fraction) / rules.length);
    for (const rule of rules) {
      // Each rule gets an equal share of the remaining time.
      const stopAtMs = clock.monotonicMs() + (endMs - clock.monotonicMs()) / (rules.length - results.length);
      const getRemainingMs = (): number => {
        query?.throwIfAborted();
        return isCanceled?.() === true ? 0 : stopAtMs - clock.monotonicMs();
      };
      const result = await backtestRule(rule, { ...request, views, toReads, toMs, nowMs, getRemainingMs, onProgress });
      results.push({ ...result, skipped: [...result.skipped, ...describeGaps(gaps, 'time range')] });
    }
    return { fromMs, toMs, rules: results };
  }

  /** Returns the recent transitions of a rule that the client may see. */
  readHistory(request: AlertHistoryRequest, access: ReadAccess): Promise<AlertHistory> {
    const { node, events } = this.#deps;
    const [visibility, { lastEventIndex }] = [Visibility.forClient(access), this.state];
    return readAlertHistory(request, { context: node.context, events, visibility, lastEventIndex });
  }
}
