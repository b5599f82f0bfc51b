/**
 * Evaluates the alert rules on the leader, and commits the results (rule AL1 in docs/protocol.md).
 *
 * The leader works on a draft of the committed state. Progress without transitions can stay in the draft for a minute,
 * because a successor would repeat that work with the same result. A draft whose transitions were not committed is
 * discarded, so no cursor ever passes a transition that is not in the log.
 */
import type { AlertDeliveryFailure, AlertTransition } from '../../common/alert-types.ts';
import { QuorateError, toError } from '../../common/errors.ts';
import { formatIsoTime } from '../../common/format.ts';
import { hourMs, KiB, minuteMs } from '../../common/units.ts';
import { Sleeper, waitUntil } from '../../platform/timers.ts';
import type { ProposeResult } from '../../raft/options.ts';
import { type AlertSnapshot, asIndex, type Term, toNodeId } from '../../raft/types.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import { encodeAlertRecord, getFullStateIndex } from '../../store/log/alert-record.ts';
import { createStoredEvent } from './alert-event.ts';
import { runThresholdRules, runTraceRules, type ScheduledRound, type ThresholdSource } from './alert-round.ts';
import type { RuleSet } from './alert-rule.ts';
import { type AlertState, decodeAlertState, findRuleState, type RuleState, summarizeState } from './alert-state.ts';
import { applyRuleEdits } from './rule-edits.ts';
import { listOverflowBatches, rebuildOverflows } from './trace-alerts.ts';
import type { CellCheck } from './trace-evaluation.ts';

export interface AlertEvaluatorOptions extends ThresholdSource {
  /** Returns the same object until the rules change. */
  readonly getRuleSet: () => RuleSet;
  readonly checkCells: CellCheck | null;
  /** Returns the last entry whose event this node has delivered, or null if it has no webhook. */
  readonly getDeliveredIndex: () => number | null;
  readonly getDeliveryFailures: () => readonly AlertDeliveryFailure[];
}

interface Draft {
  readonly term: Term;
  readonly state: AlertState;
  /** The transitions that the state implies, but that have not been proposed yet. */
  readonly transitions: AlertTransition[];
  readonly busyStates: Set<RuleState>;
  readonly controller: AbortController;
  /** The `alert` entry from which the state derives, or 0. */
  index: number;
  committedSummary: string;
  /** On the monotonic clock. */
  committedAtMs: number;
  fullStateAtMs: number;
}

export const checkpointIntervalMs = minuteMs;
/** A restored log can start after the last full state, and then has no state until the next one. */
const fullStateIntervalMs = hourMs;
const minDeltaStateBytes = 4 * KiB;
const pollsPerRound = 20;
const commitPollMs = 5;
const maxReportAgeMs = 1_000;

export class AlertEvaluator {
  readonly #options: AlertEvaluatorOptions;
  readonly #sleeper: Sleeper;
  readonly #task: Promise<void>;
  readonly #background = new Set<Promise<unknown>>();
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
    this.#discardDraft();
    await this.#task;
    this.#discardDraft();
    await Promise.allSettled(this.#background);
  }

  #discardDraft(): void {
    this.#draft?.controller.abort(new QuorateError('unavailable', 'the evaluation was canceled'));
    this.#draft = null;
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
        this.#discardDraft();
        if (this.#isRunning)
          logger.warn({ error: toError(error).message }, 'alert evaluation failed and will be retried');
      }
      if (this.#isRunning) await this.#sleeper.sleep(limits.alertRoundMs / pollsPerRound);
    }
  }

  async #poll(group: LogGroup): Promise<void> {
    const { limits, platform, diskMonitor } = this.#options.views.node.context;
    const { clock } = platform;
    const { role, last } = group.replica.status;
    const { stalledMs } = group;
    if (role !== 'leader') this.#discardDraft();
    if (stalledMs !== null) {
      this.#hadOutage ||= stalledMs > limits.leaderlessMs;
      return;
    }
    const startMs = clock.monotonicMs();
    if (this.#hadOutage && group.metadata.current.alerts !== undefined && role === 'leader')
      this.#graceEndMs = startMs + limits.alertGraceMs;
    const ruleSet = this.#options.getRuleSet();
    const canEvaluate = role === 'leader';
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
      transitions: draft.transitions,
      caveats: this.#findCaveats(group),
      checkCells,
      signal: draft.controller.signal,
      isCanceled: () => this.#draft !== draft || !this.#isLeader(group, draft),
      busyStates: draft.busyStates,
      background: this.#background,
      isAgreed: group.settings.hasConnectedAgreement('alert-rules'),
      clockError:
        log.lastTimeMs - group.expiry.computeEntryTimeMs(0) > limits.clockToleranceMs
          ? `a wrong clock has advanced the log to ${formatIsoTime(log.lastTimeMs)}, so no deadline passes until then: see the clock alarm`
          : null,
    };
    this.#reconcile(round, ruleSet, group);
    if (platform.clock.monotonicMs() < this.#graceEndMs) {
      await this.#commit(group, draft, ruleSet);
      return false;
    }
    const { rules } = ruleSet;
    const traceRules = rules.filter((rule) => rule.kind === 'trace');
    const lastForeignIndex = this.#findLastForeignIndex(group);
    const hasTriggers = traceRules.some(
      (rule) => (findRuleState(draft.state, rule)?.cursor.index ?? 0) < lastForeignIndex,
    );
    // Deadlines pass in log time, which stands still while the cluster is idle.
    if (hasTriggers && round.nowMs - log.lastTimeMs > limits.alertRoundMs / pollsPerRound)
      await this.#append(group, draft, () => group.replica.controlProposer.proposeNoop());
    const hasTraceWork = await runTraceRules(round, traceRules, views);
    if (round.transitions.length > 0) await this.#commit(group, draft, ruleSet);
    const thresholdRules = rules.filter((rule) => rule.kind === 'threshold');
    const hasThresholdWork = await runThresholdRules(round, thresholdRules, this.#options);
    await this.#commit(group, draft, ruleSet);
    return hasTraceWork || hasThresholdWork;
  }

  async #loadDraft({ replica, metadata }: LogGroup): Promise<Draft> {
    const { term } = replica.status;
    if (this.#draft?.term === term) return this.#draft;
    this.#discardDraft();
    await replica.linearize();
    const { alerts } = metadata.current;
    const state = decodeAlertState(alerts);
    const index = alerts?.newest.index ?? 0;
    const { filteredLog, platform, limits } = this.#options.views.node.context;
    const committedSummary = summarizeState(state);
    if (state.index !== index)
      await rebuildOverflows(state, async (eventIndex) =>
        eventIndex <= replica.base.position.index
          ? null
          : filteredLog.read(asIndex(eventIndex), platform.clock.monotonicMs() + limits.readDeadlineMs),
      );
    return (this.#draft = {
      term,
      state,
      transitions: [],
      busyStates: new Set(),
      controller: new AbortController(),
      index,
      committedSummary,
      committedAtMs: -Infinity,
      fullStateAtMs: -Infinity,
    });
  }

  /** Applies the edits of the rules file, and records the progress of delivery. */
  #reconcile({ state, nowMs, limits, busyStates }: ScheduledRound, { rules }: RuleSet, { replica }: LogGroup): void {
    const startIndex = Math.max(replica.base.position.index, Math.min(this.#startIndex, replica.status.applied));
    applyRuleEdits(state, rules, { nowMs, keepFromMs: nowMs - limits.alertClosedMs, startIndex, busyStates });
    const failures = this.#options.getDeliveryFailures();
    state.deliveryFailures = failures.length === 0 ? undefined : failures;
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

  /** Commits the draft together with its transitions, unless it holds only recent progress. */
  async #commit(group: LogGroup, draft: Draft, ruleSet: RuleSet): Promise<void> {
    const { state, transitions } = draft;
    const nowMs = this.#options.views.node.context.platform.clock.monotonicMs();
    const isCheckpointDue = ruleSet.rules.length > 0 && nowMs - draft.committedAtMs >= checkpointIntervalMs;
    if (transitions.length === 0 && !isCheckpointDue && summarizeState(state) === draft.committedSummary) return;
    // Busy rules keep changing the draft, so everything that the entry holds is taken in one step.
    draft.index = await this.#append(group, draft, (index) => {
      const event = transitions.length === 0 ? null : createStoredEvent(transitions.splice(0), ruleSet, state);
      if (event !== null) state.lastEventIndex = index;
      for (const batch of listOverflowBatches(state).flat()) batch.index ||= index;
      state.index = index;
      const previous = this.#findDeltaBase(group, draft, nowMs);
      if (previous === undefined) draft.fullStateAtMs = nowMs;
      draft.committedSummary = summarizeState(state);
      draft.committedAtMs = nowMs;
      return group.replica.controlProposer.proposeAlert(encodeAlertRecord(state, event, previous), draft.index);
    });
  }

  /** Returns undefined if the next entry must have the whole state. */
  #findDeltaBase({ replica, metadata }: LogGroup, draft: Draft, nowMs: number): AlertSnapshot | undefined {
    const { alerts } = metadata.current;
    const isDelta =
      (alerts?.state.length ?? 0) >= minDeltaStateBytes &&
      nowMs - draft.fullStateAtMs < fullStateIntervalMs &&
      // Otherwise every trim would repeat the state.
      getFullStateIndex(alerts) > replica.base.position.index;
    return isDelta ? alerts : undefined;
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
