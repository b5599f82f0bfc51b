/**
 * The gateway's client for one cluster. Requests are balanced across members by the power of two choices: the less busy
 * of two random members. If that member fails, the request is retried once on another. Nothing is acknowledged before a
 * member has acknowledged it.
 *
 * Loss of quorum is not a failure of any one member. All members report it, none is marked as down, and the client
 * receives their 503 with its Retry-After.
 *
 * The configured URLs determine which cluster this is. An advertised address can lead to another cluster from where the
 * gateway runs, so it is used only while it reports the same cluster ID. A member with an outdated view of the cluster
 * gets no requests, even if no other member is left.
 */
import { busyHeader } from '../api/http/error-responses.ts';
import { QuorateError } from '../common/errors.ts';
import { extendGapHeaders } from '../common/gap-encoding.ts';
import type { Gap } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import type { CellConfig, CellState } from '../config/cells-file.ts';
import type { Random } from '../platform/random.ts';
import { findClusterMismatch } from '../raft/cluster-id.ts';
import { findNewestMembership, findOutdatedReason } from './cluster-view.ts';
import {
  Member,
  type MemberStatus,
  type MemberResponse,
  type MemberOptions,
  type MemberRequest,
  type SocketResponse,
} from './member.ts';
import { runsPreviousRelease } from './member-release.ts';
import { RetryBudget } from './retry-budget.ts';
import { minuteMs } from '../common/units.ts';

export interface CellRequest extends MemberRequest {
  /**
   * Determines whether a failed request is retried on another member. Retrying an `export` is safe, because reads
   * deduplicate spans. A `mutation` is never retried.
   */
  readonly kind: 'export' | 'read' | 'mutation';
  /**
   * Sends the request to the leader if it is ready. Only the leader has the followers' progress, and responses from a
   * single member are consistent with each other.
   */
  readonly shouldPreferLeader?: boolean;
  /** Aborts the request, for example when its client disconnects. */
  readonly signal?: AbortSignal;
}

/** The configured URLs are seeds: the remaining members are discovered from their status responses. */
export interface CellOptions extends Omit<MemberOptions, 'onStatus' | 'isConfigured' | 'hasHealthyPeer'>, CellConfig {
  readonly random: Pick<Random, 'below'>;
  /** Called when `clusterIds` changes. */
  readonly onClusterChange?: () => void;
}

/** Statuses which indicate that another member might succeed. */
const retryableStatuses: ReadonlySet<number> = new Set([502, 503, 504]);

/**
 * Overload responses are not retried. A retry would add to the load of a busy cluster, and would give a rate-limited
 * client a second quota.
 */
const shouldTryAnotherMember = ({ status, headers }: MemberResponse): boolean =>
  retryableStatuses.has(status) && headers[busyHeader] === undefined;

/** Adds an `unreplicated` gap for each member that the read did not cover. */
function withSkippedMembers(response: MemberResponse, memberIds: readonly string[]): MemberResponse {
  if (memberIds.length === 0) return response;
  const gaps = memberIds.map((member): Gap => ({ kind: 'unreplicated', member }));
  return { ...response, headers: { ...response.headers, ...extendGapHeaders(response.headers, gaps) } };
}

/** The power of two choices: returns the less busy of two random candidates, or null if there are none. */
export function pickLessBusy<Candidate extends { readonly inFlightCount: number }>(
  candidates: readonly Candidate[],
  random: CellOptions['random'],
): Candidate | null {
  const pickRandom = (): Candidate | undefined => candidates[random.below(Math.max(1, candidates.length))];
  const [a, b] = [pickRandom(), pickRandom()];
  if (a === undefined || b === undefined) return null;
  return b.inFlightCount < a.inFlightCount ? b : a;
}

const isKnownReady = ({ hasResponded, isReady }: Member): boolean => hasResponded && isReady;

/** Falls back to the URL if the gateway may not read the member's status. */
const getMemberId = ({ status, url }: Member): string => status?.id ?? url;

const collectClusterIds = (members: readonly Member[]): ReadonlySet<string> =>
  new Set(members.flatMap(({ status }) => status?.clusterId ?? []));

export class Cell {
  readonly name: string;
  state: CellState;
  /** When spans are routed by trace ID, a cell receives traces in proportion to its weight. */
  weight: number;
  /** The name of another cell that is the same cluster. While it is set, all requests are rejected. */
  duplicateCellName: string | null = null;
  /** Set while the cell may lack deletions or legal holds (cell-admission.ts). Exports are rejected with it. */
  admissionError: QuorateError | null = null;
  readonly #options: CellOptions;
  readonly #retryBudget = new RetryBudget();
  /** Keyed by URL. */
  readonly #members = new Map<string, Member>();
  /** The members that have reported this cell's cluster ID at some time. */
  readonly #verifiedMembers = new WeakSet<Member>();
  /** The members that have been logged as outdated. */
  readonly #reportedMembers = new WeakSet<Member>();
  #clusterIds: ReadonlySet<string> = new Set();
  #mayNeedWholeTraces = true;

  constructor(options: CellOptions) {
    this.#options = options;
    this.name = options.name;
    this.state = options.state;
    this.weight = options.weight ?? 1;
    for (const url of options.urls) this.#addMember(url);
  }

  get urls(): readonly string[] {
    return this.#options.urls;
  }

  /** Empty until a configured URL reports its cluster. Has several IDs if those URLs disagree, as during a recovery. */
  get clusterIds(): ReadonlySet<string> {
    return this.#clusterIds;
  }

  /** Number of requests whose response has not finished. */
  get inFlightCount(): number {
    return this.members.reduce((sum, { inFlightCount }) => sum + inFlightCount, 0);
  }

  /** The members that may receive requests, regardless of their current health. */
  get members(): readonly Member[] {
    return this.knownMembers.filter(({ outdatedReason }) => outdatedReason === null);
  }

  /** Includes the outdated members. */
  get knownMembers(): readonly Member[] {
    const allMembers = [...this.#members.values()].filter(
      (member) => this.#isConfigured(member) || this.#isInCluster(member),
    );
    // A member can have two addresses: the configured one, and the one that it advertises. Prefer the latter.
    const discoveredIds = new Set(
      allMembers
        .filter((member) => !this.#isConfigured(member) && !member.isDown)
        .flatMap(({ status }) => status?.id ?? []),
    );
    return allMembers.filter((member) => !this.#isConfigured(member) || !discoveredIds.has(member.status?.id ?? ''));
  }

  /** Number of requests that were retried on a second member. */
  get retryCount(): number {
    return this.#retryBudget.retryCount;
  }

  /** The members that respond, with or without a quorum. */
  get respondingMembers(): Member[] {
    return this.members.filter(({ hasResponded, isDown }) => hasResponded && !isDown);
  }

  get isReachable(): boolean {
    return this.respondingMembers.length > 0;
  }

  /** Null unless the only members that respond are outdated. The newer view may be that of a member that is down. */
  get outdatedMembersAdvice(): string | null {
    const reasons = this.knownMembers.flatMap(({ url, isDown, outdatedReason }) =>
      isDown || outdatedReason === null ? [] : [`${url} (${outdatedReason})`],
    );
    if (this.isReachable || reasons.length === 0) return null;
    return `only outdated members respond to the gateway: ${reasons.join(', ')}. Start the other members. If they are permanently lost, restart the gateway`;
  }

  /** Whether the cell is writable, and some member accepts spans. */
  get canAcceptSpans(): boolean {
    return (
      this.state === 'write' &&
      this.admissionError === null &&
      this.duplicateCellName === null &&
      this.members.some((member) => member.canAcceptSpans)
    );
  }

  /** The time from which this gateway knows the routing history of every member. */
  get routingKnownFromMs(): number {
    return Math.max(...this.knownMembers.map((member) => member.routingKnownFromMs));
  }

  /** Whether any member runs release 1.2.0. */
  async runsPreviousRelease(): Promise<boolean> {
    return (await Promise.all(this.members.map(runsPreviousRelease))).includes(true);
  }

  /** Predicts from the last probes whether the archive has spans from this time on that the log lacks. */
  mayHaveArchivedSince(fromMs: number): boolean {
    // Allows for the age of the status, and for clocks of senders that are ahead.
    const marginMs = 2 * minuteMs;
    return this.members.some(
      ({ status }) => status?.archive != null && fromMs < (status.retention?.trimmedToMs ?? -Infinity) + marginMs,
    );
  }

  /** Whether any member has trace alert rules or per-service `--archive-keep` rules. True until one has reported. */
  get mayNeedWholeTraces(): boolean {
    return this.#mayNeedWholeTraces;
  }

  /**
   * Resolves when the response headers arrive. If all attempts fail, the response may be a member's 503. Rejects with
   * `unavailable` if no member responds, and with the abort reason if `signal` is aborted.
   */
  async request(request: CellRequest): Promise<MemberResponse> {
    const { clock } = this.#options;
    const { kind, signal = null, shouldPreferLeader = false } = request;
    if (kind === 'export' && this.admissionError !== null) throw this.admissionError;
    const startedMs = clock.monotonicMs();
    this.#retryBudget.recordRequest();
    const leader =
      shouldPreferLeader && this.members.find(({ isReady, status }) => isReady && status?.role === 'leader');
    const firstMember = leader || this.#pickMember(kind, null);
    if (firstMember === null) throw this.#createNoResponseError();
    const response = await this.#trySend(firstMember, request);
    if (response !== null && !shouldTryAnotherMember(response)) return response;
    // A member that took this long to return 503 was waiting for a quorum. The next one would wait as long, and the
    // client would time out.
    const isTooLateToRetry = clock.monotonicMs() - startedMs > limits.writeDeadlineMs / 2;
    const secondMember = kind === 'mutation' || isTooLateToRetry ? null : this.#pickMember(kind, firstMember);
    if (secondMember !== null && this.#retryBudget.tryAcquire()) {
      const retryResponse = await this.#trySend(secondMember, request).catch((error: unknown) => {
        response?.body.resume();
        throw error;
      });
      if (retryResponse !== null) {
        response?.body.resume();
        return retryResponse;
      }
    }
    signal?.throwIfAborted();
    if (response === null) throw this.#createNoResponseError();
    return response;
  }

  #createNoResponseError(): QuorateError {
    return new QuorateError(
      'unavailable',
      this.outdatedMembersAdvice ??
        'no cluster member responded to the gateway in time: check that the nodes are running and that --members or --cells has the correct URLs',
    );
  }

  /** Returns null if the member did not respond. */
  async #trySend(member: Member, request: CellRequest): Promise<MemberResponse | null> {
    const { signal = null } = request;
    this.#requireDistinctCluster();
    const assumesCp = request.kind === 'read' && !this.#isAp;
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    const breaker = request.kind === 'mutation' ? null : member.breakers[request.kind];
    breaker?.recordRequest();
    try {
      const response = await member.send(request, signal);
      // Overload and the errors of a client say nothing about the member.
      if (response.status < 400 || response.status === 404) breaker?.close();
      else if (response.status >= 500 && response.headers[busyHeader] === undefined) breaker?.recordFailure();
      if (!assumesCp || response.headers['quorate-mode'] !== 'ap') return response;
      // The cluster has just switched modes. Later lookups query every member, but this one has skipped the others.
      const memberIds = member.status?.members.map(({ id }) => id) ?? this.members.map(getMemberId);
      return withSkippedMembers(
        response,
        memberIds.filter((id) => id !== getMemberId(member)),
      );
    } catch (error) {
      // An export is aborted at its deadline, or once another cell has stored it.
      const isOverdue = request.kind === 'export' && clock.monotonicMs() - startedMs >= limits.cellPatienceMs;
      if (signal?.aborted === true ? isOverdue : !(error instanceof QuorateError)) breaker?.recordFailure();
      signal?.throwIfAborted();
      if (error instanceof QuorateError) throw error;
      return null;
    }
  }

  get #isAp(): boolean {
    const { members } = this;
    const readyMembers = members.filter(isKnownReady);
    return (readyMembers.length > 0 ? readyMembers : members).some(({ mode }) => mode === 'ap');
  }

  /**
   * The targets that a trace lookup must query to provide read-your-writes. In CP mode, the only target is the cell
   * itself. In AP mode, a span is initially stored only on the member that received it, so every ready member is
   * queried. If a member fails, another one is queried in its place, since most of its spans have been replicated.
   *
   * AP mode must stay available, so a lookup does not wait for members that are not ready. Its responses report them as
   * `unreplicated` gaps instead.
   */
  get lookupTargets(): readonly Pick<Cell, 'name' | 'request'>[] {
    if (!this.#isAp) return [this];
    const { members } = this;
    const readyMembers = members.filter(isKnownReady);
    const statuses = (readyMembers.length > 0 ? readyMembers : members).flatMap(({ status }) => status ?? []);
    const memberIds =
      statuses.length > 0 ? statuses.flatMap((status) => status.members.map(({ id }) => id)) : members.map(getMemberId);
    const skippedIds = [...new Set(memberIds).difference(new Set(readyMembers.map(getMemberId)))];
    if (readyMembers.length === 1 && skippedIds.length === 0) return [this];
    if (readyMembers.length === 0)
      return [
        { name: this.name, request: async (request) => withSkippedMembers(await this.request(request), skippedIds) },
      ];
    return readyMembers.map((member) => {
      const id = getMemberId(member);
      return {
        name: `${this.name}/${id}`,
        request: async (request) => {
          const response = await this.#trySend(member, request);
          if (response !== null && !shouldTryAnotherMember(response)) return withSkippedMembers(response, skippedIds);
          response?.body.resume();
          return withSkippedMembers(await this.request(request), [...skippedIds, id]);
        },
      };
    });
  }

  /** Opens a WebSocket to a member; see `Member.openWebSocket`. Rejects with `unavailable` if no member responds. */
  async openWebSocket(request: MemberRequest): Promise<SocketResponse> {
    this.#requireDistinctCluster();
    for (let triedMember: Member | null = null, attempts = 0; attempts < 2; attempts += 1) {
      const member = this.#pickMember('read', triedMember);
      if (member === null) break;
      const response = await member.openWebSocket(request).catch((error: unknown) => {
        if (error instanceof QuorateError) throw error;
        return null;
      });
      if (response !== null) return response;
      triedMember = member;
    }
    throw this.#createNoResponseError();
  }

  async close(): Promise<void> {
    await Promise.all([...this.#members.values()].map((member) => member.close()));
  }

  /** If no member is eligible, any may be picked, because it may have recovered since its last probe. */
  #pickMember(kind: CellRequest['kind'], triedMember: Member | null): Member | null {
    const untriedMembers = this.members.filter((member) => member !== triedMember);
    const eligibleMembers = untriedMembers.filter((member) =>
      kind === 'export' ? member.canAcceptSpans : member.isReady,
    );
    // Only a member that can read the archive finds the traces that have expired from the log.
    const preferredMembers = kind === 'read' ? eligibleMembers.filter((member) => !member.lacksArchive) : [];
    // A member that was ineligible at its last probe is still more likely to succeed than one that is down.
    const reachableMembers = untriedMembers.filter(({ isDown }) => !isDown);
    const candidates =
      [preferredMembers, eligibleMembers, reachableMembers].find(({ length }) => length > 0) ?? untriedMembers;
    // A mutation cannot be retried, so it is never used as a trial.
    const workingMembers = candidates.filter(({ breakers }) =>
      kind === 'mutation' ? !breakers.export.isOpen && !breakers.read.isOpen : breakers[kind].allowsRequest,
    );
    return pickLessBusy(workingMembers.length > 0 ? workingMembers : candidates, this.#options.random);
  }

  #addMember(url: string): void {
    const member = new Member(url, {
      ...this.#options,
      isConfigured: this.#isConfigured({ url }),
      hasHealthyPeer: (probedMember) => this.members.some((peer) => peer !== probedMember && !peer.isDown),
      onStatus: (updatedMember) => {
        this.#updateClusterIds(updatedMember);
        this.#markOutdatedMembers(updatedMember);
        if (this.#isInCluster(updatedMember)) {
          this.#verifiedMembers.add(updatedMember);
          this.#syncMembership(updatedMember);
        }
        this.#updateMayNeedWholeTraces();
      },
    });
    this.#members.set(url, member);
    member.probe();
  }

  #isConfigured({ url }: Pick<Member, 'url'>): boolean {
    return this.#options.urls.includes(url);
  }

  #isInCluster({ lastClusterId }: Member): boolean {
    return lastClusterId !== null && this.#clusterIds.has(lastClusterId);
  }

  /**
   * Takes the cluster IDs from the configured URLs. While none of them reports an ID, the previous IDs remain, unless
   * `updatedMember` now belongs to a cluster that was recovered from this one.
   */
  #updateClusterIds(updatedMember: Member): void {
    const seeds = [...this.#members.values()].filter((member) => this.#isConfigured(member) && !member.isDown);
    let clusterIds = collectClusterIds(seeds);
    if (clusterIds.size === 0 && this.#hasRecoveredCluster(updatedMember))
      clusterIds = collectClusterIds([updatedMember]);
    if (clusterIds.size === 0 || clusterIds.symmetricDifference(this.#clusterIds).size === 0) return;
    this.#clusterIds = clusterIds;
    this.#options.onClusterChange?.();
  }

  /**
   * Whether a member of this cell reports a later recovery epoch. Only addresses that belonged to the cell count,
   * because any other could lead to a copy that was restored from a backup.
   */
  #hasRecoveredCluster(member: Member): boolean {
    const reported = { node: member.url, clusterId: member.status?.clusterId ?? null };
    const isSuperseded = (clusterId: string): boolean =>
      findClusterMismatch(reported, { node: this.name, clusterId })?.code === 'recovered-without-you';
    return this.#verifiedMembers.has(member) && [...this.#clusterIds].every(isSuperseded);
  }

  /** The latest statuses of the addresses that lead to this cell. */
  get #statuses(): readonly MemberStatus[] {
    return this.knownMembers.flatMap(({ status }) => status ?? []);
  }

  #markOutdatedMembers(updatedMember: Member): void {
    const statuses = this.#statuses;
    for (const member of this.#members.values()) {
      // Without a status, the member cannot show that it has caught up.
      if (member.status === null) continue;
      const reason = findOutdatedReason(member.status, statuses);
      const wasOutdated = member.outdatedReason !== null;
      member.outdatedReason = reason;
      // Its status may only predate the change.
      if (reason !== null && !wasOutdated && member !== updatedMember) member.probeSoon();
    }
    const { url, outdatedReason: reason } = updatedMember;
    if (reason === null) this.#reportedMembers.delete(updatedMember);
    else if (!this.#reportedMembers.has(updatedMember)) {
      this.#reportedMembers.add(updatedMember);
      this.#options.logger.warn({ member: url, reason }, 'member is outdated; routing requests to other members');
    }
  }

  /** Throws if another cell is the same cluster. The error is retryable, so that exporters keep their spans. */
  #requireDistinctCluster(): void {
    if (this.duplicateCellName === null) return;
    throw new QuorateError(
      'unavailable',
      `cells ${this.name} and ${this.duplicateCellName} are the same cluster: correct their URLs in the cells file`,
    );
  }

  /** Adds and removes members according to the newest membership that a ready member reports. */
  #syncMembership({ status, outdatedReason }: Member): void {
    if (status?.ready !== true || outdatedReason !== null) return;
    if (findNewestMembership(status, this.#statuses) !== status) return;
    const urls = new Set(status.members.flatMap(({ http: httpUrl }) => (httpUrl === null ? [] : [httpUrl])));
    for (const url of urls) if (!this.#members.has(url)) this.#addMember(url);
    for (const [url, member] of this.#members) {
      if (urls.has(url) || this.#isConfigured(member)) continue;
      this.#members.delete(url);
      void member.close();
    }
  }

  /** Keeps the previous value if no member reports its `--archive-keep` rules, as during a full restart. */
  #updateMayNeedWholeTraces(): void {
    const reportedFlags = this.members.flatMap(({ status }) => {
      if (status?.alertRules?.hasTraceRules === true || status?.archive?.hasHiddenServiceRules === true) return [true];
      const rules = status?.archive?.settings?.keep;
      if (rules !== undefined) return [rules.some(({ service }) => service !== '*')];
      // This member has no archive settings. If retention waits for an archive (`holdsBack`), other members write one,
      // and its rules are unknown.
      return status?.ready === true && status.archive?.holdsBack !== true ? [false] : [];
    });
    if (reportedFlags.length > 0) this.#mayNeedWholeTraces = reportedFlags.includes(true);
  }
}
