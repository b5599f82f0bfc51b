/**
 * `/api/v1/cluster`: the cluster as this node sees it, a digest to compare the data of the nodes, and changes of the
 * members, the leader and the mode. Any node takes these requests.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { halvesOf, isJoint } from '../../raft/configuration.ts';
import {
  asIndex,
  asNodeId,
  type ConfigurationAt,
  isNodeId,
  type LogIndex,
  modes,
  type NodeId,
  nodeIdOf,
} from '../../raft/types.ts';
import type { ArchiveChange, ModeChange } from '../../replication/transport/transport.ts';
import type { StatusOptions } from '../api-options.ts';
import { parseLogIndex } from '../query/parameters.ts';
import { registerTakeOverRoutes } from './take-over-routes.ts';

export async function clusterRoutes(
  server: FastifyInstance,
  { archive, cluster, clock, loopDelay }: StatusOptions,
): Promise<void> {
  const read = { config: { role: 'read', isAudited: false } } as const;
  const change = { config: { role: 'admin' }, bodyLimit: limits.adminBodyBytesMax } as const;

  server.get('/api/v1/cluster', read, async () => {
    const { id, mode, clusterId, formatLevel, ready, waiting, replica, members, applicants, ...status } =
      cluster.status;
    const { lastHandOver, retention, clockAlarm, leaderSinceMs, stalledMs, acks, lastWrite } = status;
    const { disk, logWrites, queues } = cluster.health;
    const at = replica?.configuration;
    return {
      /** What an acknowledgement of this node means: `cp` or `ap`. */
      mode: mode.mode,
      /** An operator can send this with a switch of the mode. Of two switches made at once, the second one then fails. */
      modeEpoch: mode.epoch,
      /** After a switch to `cp`: members that may have spans which the others still lack. */
      unsettled: mode.unsettled,
      id,
      clusterId,
      /** The format level that all members can read. It rises by itself once all run a newer version (rule B4). */
      formatLevel,
      ready,
      waiting,
      role: replica?.role ?? 'none',
      leader: replica?.leader == null ? null : nodeIdOf(replica.leader),
      /** By the clock of the leader. */
      leaderSinceMs,
      term: replica?.term ?? 0,
      commitIndex: replica?.commit ?? 0,
      appliedIndex: replica?.applied ?? 0,
      lastIndex: replica?.last ?? 0,
      /**
       * The end of the log that this node promised and lost. It votes by it until it has the entries again (rule A2).
       */
      promisedIndex: replica?.lostPromise?.index ?? null,
      /** An operator can send this with a change. Of two changes made at once, the second one then fails. */
      configurationIndex: at?.index ?? null,
      /** True while the members change. Decisions then need a majority of the old and of the new voters. */
      joint: at !== undefined && isJoint(at.configuration),
      /** Every decision needs a majority in each of these: two sets while the members change, otherwise one. */
      voterSets: at === undefined ? [] : halvesOf(at.configuration).map((half) => half.map(nodeIdOf)),
      /** For how long nothing could be committed, as far as this node knows; null: it can. */
      stalledMs,
      /** The exports that all nodes together acknowledged in the last seconds; null: none. */
      acks,
      /** A write of the last seconds: how long until it was committed, and until it was on the disk of each node. */
      lastWrite,
      members,
      /** Nodes that wait to be added. */
      applicants,
      /** This and the next three are about this node alone. */
      disk,
      /** How long synced log writes took and waited in the last ten seconds; null: there were none. */
      logWrites,
      queues,
      eventLoopDelayP99Ms: Math.round(10 * loopDelay.recentP99Ms) / 10,
      lastHandOver: lastHandOver && {
        from: lastHandOver.from,
        to: lastHandOver.to,
        why: lastHandOver.why,
        term: lastHandOver.term,
        atMs: Math.round(clock.nowMs() - (clock.monotonicMs() - lastHandOver.atMs)),
      },
      /** The retention settings of this node, and what has expired. */
      retention,
      clockAlarm,
      /** null: there is none. Only the leader knows `nextMs`, `lagMs`, `failure`, `spansPerHour` and `alarm`. */
      archive: archive.status,
    };
  });

  server.get('/api/v1/cluster/history', read, async () => {
    const { past } = cluster;
    if (past === null) throw new QuorateError('not-ready', 'this node belongs to no cluster yet: retry later');
    return past;
  });

  server.post('/api/v1/cluster/members', change, async ({ body }) => {
    const { id, replaces = null, configurationIndex = null, force = false } = parseNewMember(body);
    return answerOf(
      await cluster.changeMembers({ kind: 'add', node: id, replaces, expected: configurationIndex, force }),
    );
  });
  server.delete<{ Params: { id: string }; Querystring: Record<string, unknown> }>(
    '/api/v1/cluster/members/:id',
    change,
    async ({ params, query }) => {
      const node = parseNodeName('id', params.id);
      const { configurationIndex, force } = query;
      const expected = configurationIndex === undefined ? null : parseIndex(Number(configurationIndex));
      const removal = { kind: 'remove', node, replaces: null, expected, force: parseForce(force ?? 'false') } as const;
      return answerOf(await cluster.changeMembers(removal));
    },
  );

  server.post('/api/v1/cluster/leader', change, async ({ body }) => cluster.transferLeadership(parseSuccessor(body)));

  // Commands ask again and again until the node may stop, and nothing changes by it.
  server.post(
    '/api/v1/cluster/ok-to-stop',
    { ...change, config: { role: 'admin', isAudited: false } },
    async ({ body }) => {
      const { id } = cluster.status;
      const forMs = limits.stopPermitMs;
      if (isForAll(body)) return { id, okToStop: true, nodes: cluster.letAllStop(), forMs };
      return { id, ...(await cluster.askToStop()), forMs };
    },
  );

  server.post('/api/v1/cluster/mode', change, async ({ body }) => {
    const { mode, epoch, unsettled } = await cluster.changeMode(parseModeChange(body));
    return { mode, modeEpoch: epoch, unsettled };
  });

  server.post('/api/v1/cluster/archive', change, async ({ body }) => {
    await archive.change(parseArchiveChange(body));
    return archive.status;
  });

  registerTakeOverRoutes(server, archive);

  server.get<{ Querystring: { index?: unknown } }>('/api/v1/cluster/digest', read, async ({ query, principal }) => {
    // It is made from the ids of all traces. The difference of two digests tells which ones are in a block.
    if (principal.services !== null)
      throw new QuorateError(
        'forbidden',
        `${principal.name} may read only some services, and a digest is of all: use another token`,
      );
    return cluster.digest(
      parseLogIndex(query.index, 'index must be the index of a log entry: ask for example with ?index=42'),
    );
  });
}

function answerOf({ index, configuration }: ConfigurationAt): object {
  const { voters, learners } = configuration;
  return {
    configurationIndex: index,
    voters: voters.map(nodeIdOf),
    learners: learners.map(({ replica }) => nodeIdOf(replica)),
  };
}

interface NewMember {
  readonly id: NodeId;
  readonly replaces?: NodeId;
  readonly configurationIndex?: LogIndex;
  readonly force?: boolean;
}

const newMemberShape =
  'the body must be {"id": "ID"}; it may also have "replaces": "ID", "configurationIndex": NUMBER and "force": true';

function parseNewMember(body: unknown): NewMember {
  if (typeof body !== 'object' || body === null || Array.isArray(body)) throw badRequest(newMemberShape);
  const { id, replaces, configurationIndex, force, ...others } = body as Record<string, unknown>;
  if (Object.keys(others).length > 0) throw badRequest(newMemberShape);
  return {
    id: parseNodeName('id', id),
    ...(replaces == null ? {} : { replaces: parseNodeName('replaces', replaces) }),
    ...(configurationIndex == null ? {} : { configurationIndex: parseIndex(configurationIndex) }),
    ...(force == null ? {} : { force: parseForce(force) }),
  };
}

/** Whether a member may leave although spans are lost with it. */
function parseForce(value: unknown): boolean {
  if (value === true || value === 'true') return true;
  if (value === false || value === 'false') return false;
  throw badRequest('force must be true or false');
}

/** Whether all nodes are to stop, `{"all": true}`, or only the one that is asked, `{}`. */
function isForAll(body: unknown): boolean {
  const { all = false, ...others } = (body ?? {}) as Record<string, unknown>;
  if (typeof all === 'boolean' && Object.keys(others).length === 0) return all;
  throw badRequest('the body must be {}, or {"all": true} to let all nodes stop');
}

const modeShape = 'the body must be {"mode": "cp"} or {"mode": "ap"}; it may also have "modeEpoch": NUMBER';

function parseModeChange(body: unknown): ModeChange {
  const { mode: asked, modeEpoch = null, ...others } = (body ?? {}) as Record<string, unknown>;
  const mode = modes.find((one) => one === asked);
  const isEpoch = modeEpoch === null || (Number.isSafeInteger(modeEpoch) && Number(modeEpoch) >= 0);
  if (mode === undefined || !isEpoch || Object.keys(others).length > 0) throw badRequest(modeShape);
  return { mode, expected: modeEpoch === null ? null : Number(modeEpoch) };
}

const archiveShape =
  'the body must be {"what": "skip"} or {"what": "stop"}, with "archivedTo" as `GET /api/v1/cluster` gives it';

function parseArchiveChange(body: unknown): ArchiveChange {
  const { what, archivedTo, ...others } = (body ?? {}) as Record<string, unknown>;
  const isIndex = typeof archivedTo === 'number' && Number.isSafeInteger(archivedTo) && archivedTo >= 0;
  if ((what !== 'skip' && what !== 'stop') || !isIndex || Object.keys(others).length > 0)
    throw badRequest(archiveShape);
  return { what, expected: asIndex(archivedTo) };
}

function parseNodeName(name: string, value: unknown): NodeId {
  if (typeof value === 'string' && isNodeId(value)) return asNodeId(value);
  throw badRequest(`${name} ${JSON.stringify(value ?? null).slice(0, 64)} is not a node id: give for example n4`);
}

function parseIndex(value: unknown): LogIndex {
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return asIndex(value);
  throw badRequest('configurationIndex must be a number, as `GET /api/v1/cluster` gives it');
}

/** The node named in `{"to": "n2"}`. Null without a name or a body: the cluster then chooses the new leader. */
function parseSuccessor(body: unknown): NodeId | null {
  if (body === undefined) return null;
  const isObject = typeof body === 'object' && body !== null && !Array.isArray(body);
  const unknown = isObject ? Object.keys(body).find((name) => name !== 'to') : '';
  if (!isObject || unknown !== undefined)
    throw badRequest('the body must be {"to": "ID"} to name the new leader, or {} to let the cluster choose it');
  if (!('to' in body)) return null;
  if (typeof body.to === 'string') return asNodeId(body.to);
  throw badRequest(`to ${JSON.stringify(body.to).slice(0, 64)} is not a node id: give for example n2`);
}
