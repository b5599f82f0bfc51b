/**
 * Evaluates the alert rules on the leader, and commits the results (rule AL1 in docs/protocol.md).
 *
 * The leader works on a draft of the committed state. Progress without transitions can stay in the draft for a minute,
 * because a successor would repeat that work with the same result. A draft whose transitions were not committed is
 * discarded, so no cursor ever passes a transition that is not in the log.
 */
import { QuorateError, toError } from '../../common/errors.ts';
import { hourMs, minuteMs } from '../../common/units.ts';
import { Sleeper, waitUntil } from '../../platform/timers.ts';
import { minFormatLevelForAlerts } from '../../raft/format-level.ts';
import type { ProposeResult } from '../../raft/options.ts';
import { type Term, toNodeId } from '../../raft/types.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import { encodeAlertRecord } from '../../store/log/alert-record.ts';
import { createStoredEvent } from './alert-event.ts';
import { AlertLog } from './alert-log.ts';
import { runThresholdRules, runTraceRules, type ScheduledRound } from './alert-round.ts';
import { getRuleKey, type RuleSet } from './alert-rule.ts';
import {
  type AlertState,
  createThresholdState,
  createTraceState,
  decodeAlertState,
  findRuleState,
  summarizeState,
} from './alert-state.ts';
import type { ThresholdSource } from './threshold-evaluation.ts';
import type { CellCheck } from './trace-evaluation.ts';

export interface AlertEvaluatorOptions extends ThresholdSource {
  /** Returns the same object until the rules change. */
  readonly getRuleSet: () => RuleSet;
  readonly checkCells: CellCheck | null;
  /** Returns the last entry whose event this node has delivered, or null if it has no webhook. */
  readonly getDeliveredIndex: () => number | null;
}

interface Draft {
  readonly term: Term;
  readonly state: AlertState;
  /** The `alert` entry from which the state derives, or 0. */
  index: number;
  committedSummary: string;
  /** On the monotonic clock. */
  committedAtMs: number;
}

export const checkpointIntervalMs = minuteMs;
/** Protects the state of a rule from a leader whose file is out of date. */
const removedRuleMs = hourMs;
const pollsPerRound = 20;
const commitPollMs = 5;
const maxReportAgeMs = 1_000;

export class AlertEvaluator {
  readonly #options: AlertEvaluatorOptions;
  readonly #sleeper: Sleeper;
  readonly #task: Promise<void>;
  #draft: Draft | null = null;
  #evaluatedRuleSet: RuleSet | null = null;
  /** Where new rules start: the end of the log shortly before they took effect. */
  #startIndex: number;
  /** Whether exporters may be holding spans, because the cluster was down or this node cannot know that it was not. */
  #hadOutage = true;
  #graceEndMs = 0;
  #nextRoundMs = 0;
  #lastOwnIndex = 0;
  /** No later entry holds spans, as of the last call of `#findLastForeignIndex`. */
  #lastForeignIndex = 0;
  #isStopped = false;

  constructor(options: AlertEvaluatorOptions) {
    const { platform, log } = options.views.node.context;
    this.#options = options;
    this.#startIndex = log.last.index;
    this.#sleeper = new Sleeper(platform.clock);
    this.#task = this.#run();
  }

  /** The leader's progress, which can be ahead of the committed state. Null on other nodes. */
  get draftState(): AlertState | null {
    return this.#draft?.state ?? null;
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    this.#sleeper.wake();
    await this.#task;
  }

  get #isRunning(): boolean {
    return !this.#isStopped && this.#options.views.node.stoppingError === null;
  }

  async #run(): Promise<void> {
    const { node } = this.#options.views;
    const { limits, logger } = node.context;
    while (this.#isRunning) {
      try {
        if (node.group !== null) await this.#poll(node.group);
      } catch (error) {
        this.#draft = null;
        if (this.#isRunning)
          logger.warn({ error: toError(error).message }, 'alert evaluation failed and will be retried');
      }
      if (this.#isRunning) await this.#sleeper.sleep(limits.alertRoundMs / pollsPerRound);
    }
  }

  async #poll(group: LogGroup): Promise<void> {
    const { limits, platform, diskMonitor } = this.#options.views.node.context;
    const { clock } = platform;
    const { role, formatLevel, last } = group.replica.status;
    const { stalledMs } = group;
    if (role !== 'leader') this.#draft = null;
    if (stalledMs !== null) {
      this.#hadOutage ||= stalledMs > limits.leaderlessMs;
      return;
    }
    const startMs = clock.monotonicMs();
    if (this.#hadOutage && group.metadata.current.alerts !== undefined && role === 'leader')
      this.#graceEndMs = startMs + limits.alertGraceMs;
    const ruleSet = this.#options.getRuleSet();
    const canEvaluate = role === 'leader' && formatLevel >= minFormatLevelForAlerts;
    this.#hadOutage ||= diskMonitor.noSpaceError !== null;
    if (canEvaluate && (group.notReadyReason !== null || diskMonitor.noSpaceError !== null)) return;
    this.#hadOutage = false;
    if (canEvaluate && (startMs >= this.#nextRoundMs || ruleSet !== this.#evaluatedRuleSet)) {
      this.#nextRoundMs = startMs + limits.alertRoundMs;
      if (await this.#runRound(group, ruleSet)) this.#nextRoundMs = 0;
      this.#evaluatedRuleSet = ruleSet;
    }
    this.#startIndex = last;
  }

  /** Resolves with true if work remains. */
  async #runRound(group: LogGroup, ruleSet: RuleSet): Promise<boolean> {
    const { views, checkCells } = this.#options;
    const { limits, platform, log } = views.node.context;
    const draft = await this.#loadDraft(group);
    const round: ScheduledRound = {
      state: draft.state,
      nowMs: Math.floor(group.expiry.computeEntryTimeMs(log.lastTimeMs)),
      clock: platform.clock,
      limits,
      transitions: [],
      caveats: this.#findCaveats(group),
      checkCells,
      isCanceled: () => !this.#isLeader(group, draft),
    };
    this.#reconcile(round, ruleSet, group);
    const rules = platform.clock.monotonicMs() < this.#graceEndMs ? [] : ruleSet.rules;
    const traceRules = rules.filter((rule) => rule.kind === 'trace');
    const lastForeignIndex = this.#findLastForeignIndex(group);
    const hasTriggers = traceRules.some(
      (rule) => (findRuleState(draft.state, rule)?.cursor.index ?? 0) < lastForeignIndex,
    );
    // Deadlines pass in log time, which stands still while the cluster is idle.
    if (hasTriggers && round.nowMs - log.lastTimeMs > limits.alertRoundMs / pollsPerRound)
      await this.#append(group, draft, () => group.replica.controlProposer.proposeNoop());
    const hasTraceWork =
      traceRules.length > 0 &&
      (await AlertLog.use(
        views,
        (alertLog) => runTraceRules(round, traceRules, alertLog),
        views.resources.throttle.alertRules,
      ));
    if (round.transitions.length > 0) await this.#commit(group, draft, round, ruleSet);
    const thresholdRules = rules.filter((rule) => rule.kind === 'threshold');
    const hasThresholdWork = await runThresholdRules(round, thresholdRules, this.#options);
    await this.#commit(group, draft, round, ruleSet);
    return hasTraceWork || hasThresholdWork;
  }

  async #loadDraft({ replica, metadata }: LogGroup): Promise<Draft> {
    const { term } = replica.status;
    if (this.#draft?.term === term) return this.#draft;
    await replica.linearize();
    const { alerts } = metadata.current;
    const state = decodeAlertState(alerts);
    const index = alerts?.newest.index ?? 0;
    return (this.#draft = { term, state, index, committedSummary: summarizeState(state), committedAtMs: -Infinity });
  }

  /** Adds new rules to the state, retires removed ones, and records the progress of the webhook. */
  #reconcile({ state, nowMs }: ScheduledRound, { rules }: RuleSet, { replica }: LogGroup): void {
    const startIndex = Math.max(replica.base.position.index, Math.min(this.#startIndex, replica.status.applied));
    for (const rule of rules)
      state.rules[getRuleKey(rule)] =
        findRuleState(state, rule) ??
        (rule.kind === 'trace' ? createTraceState(startIndex, nowMs) : createThresholdState(nowMs));
    const keys = new Set(rules.map(getRuleKey));
    for (const [key, ruleState] of Object.entries(state.rules)) {
      ruleState.removedAtMs = keys.has(key) ? null : (ruleState.removedAtMs ?? nowMs);
      if (nowMs - (ruleState.removedAtMs ?? nowMs) >= removedRuleMs) delete state.rules[key];
    }
    const deliveredIndex = this.#options.getDeliveredIndex();
    if (deliveredIndex !== null)
      state.deliveredIndex = Math.max(deliveredIndex, state.deliveredIndex ?? state.lastEventIndex);
  }

  /** Names the nodes that may have acknowledged spans which are not in the Raft log. */
  #findCaveats({ localWrites, replica, undrainedMembers }: LogGroup): ScheduledRound['caveats'] {
    const { self, peers, platform } = this.#options.views.node.context;
    const backloggedVoters = replica.configuration.configuration.voters.filter((voter) => {
      if (voter === self) return localWrites.unreplicated.spans > 0;
      const peer = peers.get(toNodeId(voter));
      const isSilent = peer === undefined || platform.clock.monotonicMs() - peer.reportArrivalMs > maxReportAgeMs;
      return isSilent || peer.report?.uncopied.spans !== 0;
    });
    const unreplicated = localWrites.mode === 'ap' ? backloggedVoters.map(toNodeId) : undrainedMembers;
    return unreplicated.length === 0 ? {} : { unreplicated };
  }

  /** Commits the draft together with the round's transitions, unless it holds only recent progress. */
  async #commit(group: LogGroup, draft: Draft, round: ScheduledRound, ruleSet: RuleSet): Promise<void> {
    const { state } = draft;
    const transitions = round.transitions.splice(0);
    const isCheckpointDue =
      ruleSet.rules.length > 0 && round.clock.monotonicMs() - draft.committedAtMs >= checkpointIntervalMs;
    if (transitions.length === 0 && !isCheckpointDue && summarizeState(state) === draft.committedSummary) return;
    const event = transitions.length === 0 ? null : createStoredEvent(transitions, ruleSet, state.lastEventIndex);
    draft.index = await this.#append(group, draft, (index) => {
      if (event !== null) state.lastEventIndex = index;
      return group.replica.controlProposer.proposeAlert(encodeAlertRecord(state, event), draft.index);
    });
    draft.committedSummary = summarizeState(state);
    draft.committedAtMs = round.clock.monotonicMs();
  }

  /** Resolves with the entry's index once it is applied. Rejects if the outcome is unknown. */
  async #append(group: LogGroup, draft: Draft, propose: (index: number) => ProposeResult): Promise<number> {
    const { clock } = this.#options.views.node.context.platform;
    const { replica } = group;
    this.#findLastForeignIndex(group);
    const index = replica.status.last + 1;
    if (this.#isLeader(group, draft) && propose(index) === 'appended') {
      this.#lastOwnIndex = index;
      const isDone = (): boolean => replica.status.applied >= index || !this.#isLeader(group, draft);
      await waitUntil(clock, isDone, { deadlineMs: Infinity, pollIntervalMs: commitPollMs });
      if (this.#isLeader(group, draft)) return index;
    }
    throw new QuorateError('unavailable', 'leadership changed before the alert state was committed');
  }

  #findLastForeignIndex({ replica }: LogGroup): number {
    const { last } = replica.status;
    if (last !== this.#lastOwnIndex) this.#lastForeignIndex = last;
    return this.#lastForeignIndex;
  }

  #isLeader({ replica: { status } }: LogGroup, { term }: Draft): boolean {
    return this.#isRunning && status.role === 'leader' && status.term === term;
  }
}
