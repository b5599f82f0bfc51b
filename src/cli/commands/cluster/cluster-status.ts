/** `quorate cluster status`: the nodes, the leader, and how far each node is. */
import { connectionSettings } from '../../../config/command-flags.ts';
import { formatAge, formatBytes } from '../../../config/flag-values.ts';
import type { RetentionStatus } from '../../../replication/maintenance/expiry.ts';
import type { MemberStatus } from '../../../replication/membership/status.ts';
import { formatArchiveStatus, describeArchiveSettingsMismatch, mergeArchiveStatus } from '../archive/archive-status.ts';
import { requestCluster, requestMemberStatus, type ClusterStatus, WrongNodeError } from '../../client/cluster-api.ts';
import { defineCommand } from '../../command.ts';
import { ApiRequestError } from '../../client/fetch-json.ts';
import { wasSessionWithheld } from '../../client/credentials.ts';
import { formatTable } from '../../output/table.ts';
import { uncopiedText } from './uncopied.ts';
import { manualPage } from '../../../common/program-files.ts';

const columnsExplained = `What the columns say of a node:
  APPLIED   the last log entry that can be looked up there
  MATCH     the last log entry on its disk
  LAG       how long ago it had everything that is committed
  WRITE     median time of a write to its disk; WAIT: how long a write waited before
  FREE      space on its disk; "low": it refuses exports, "full": it stores nothing
  LOOP      delay of its event loop
  EXPORTS   exports that wait to be stored; BLOCKS: blocks that wait for a majority
${manualPage('health')} tells more.`;

export const clusterStatus = defineCommand({
  command: 'status',
  describe: 'Show the nodes of the cluster, the leader, and the health of each node',
  settings: connectionSettings,
  epilogue: columnsExplained,
  run: async ({ url }) => {
    const status = await requestCluster(url);
    const { told, silent, isWrong } = await askMembers(status);
    const faults = silent.map((message) => `\n\n${message}`).join('');
    process.stdout.write(`${renderStatus(withMatches(status, told), told)}${faults}\n`);
    if (status.leader === null || isWrong) process.exitCode = 1;
  },
});

interface Answers {
  readonly told: ReadonlyMap<string, ClusterStatus>;
  /** A sentence for each member that did not answer although it is connected. */
  readonly silent: readonly string[];
  /** Another node answered at the address of a member. */
  readonly isWrong: boolean;
}

/** Asks all members: each node reports its own health, and only the leader knows how far the others are. */
async function askMembers(status: ClusterStatus): Promise<Answers> {
  const told = new Map([[status.id, status]]);
  const silent: string[] = [];
  let isWrong = false;
  const ask = async ({ id, http, connected }: MemberStatus): Promise<void> => {
    if (id === status.id || !connected || http === null) return;
    try {
      told.set(id, await requestMemberStatus({ id, http }, status.clusterId));
    } catch (error) {
      isWrong ||= error instanceof WrongNodeError;
      silent.push(
        error instanceof WrongNodeError
          ? error.message
          : error instanceof ApiRequestError && wasSessionWithheld(http)
            ? `${id} does not say how it is: this command does not send your session to ${http}, where others could read it. Sign in there, too (\`quorate login --url ${http}\`), or start the nodes with TLS.`
            : `${id} is connected to ${status.id}, but does not answer this command at ${http}. If this machine cannot reach that address, start ${id} with --advertise HOST.`,
      );
    }
  };
  await Promise.all(status.members.map(ask));
  return { told, silent, isWrong };
}

function withMatches(status: ClusterStatus, told: ReadonlyMap<string, ClusterStatus>): ClusterStatus {
  const leader = told.get(status.leader ?? '');
  if (leader === undefined) return status;
  const known = new Map(leader.members.map((member) => [member.id, member]));
  const members = status.members.map((member) => {
    const { matchIndex, lagMs } = known.get(member.id) ?? member;
    return { ...member, matchIndex, lagMs };
  });
  return { ...status, members };
}

function stateOf({ connected, ready, recovering }: MemberStatus): string {
  if (!connected) return 'not connected';
  if (recovering === true) return 'recovering';
  return ready === true ? 'ready' : 'not ready';
}

function voterText({ voter, learner, replaces, matchIndex }: MemberStatus, commit: number): string {
  if (voter) return 'yes';
  if (!learner) return 'no';
  const progress =
    matchIndex === null || commit === 0 ? '' : `, ${Math.min(100, Math.floor((100 * matchIndex) / commit))} %`;
  return `${replaces === null ? 'learner' : `learner for ${replaces}`}${progress}`;
}

/** The versions of the nodes, as far as they are known. During an upgrade they differ. */
function versionsText(members: readonly MemberStatus[]): string {
  const known = members.flatMap(({ id, version }) => (version == null ? [] : [`${id} ${version}`]));
  return known.length === 0 ? '' : `\n\nversions: ${known.join(', ')}`;
}

/** What would be lost with a disk at the moment. A node that is not connected may have more than it said last. */
function renderUncopied({ mode, members, unsettled = [] }: ClusterStatus): string {
  const lines = members.flatMap(({ id, voter, connected, uncopied }) => {
    const text = uncopiedText(id, uncopied);
    if (text !== null) return [connected ? text : `${text}, when it was last heard`];
    return !connected && voter && (mode === 'ap' || unsettled.includes(id))
      ? [`${id} may have spans that the others lack: they come in by themselves once it is connected`]
      : [];
  });
  return lines.length === 0 ? '' : `\n\n${lines.join('\n')}`;
}

function renderStatus(status: ClusterStatus, told: ReadonlyMap<string, ClusterStatus>): string {
  const leader = status.leader === null ? 'no leader' : `leader ${status.leader}`;
  const level = status.formatLevel === null ? '' : `, format level ${status.formatLevel}`;
  const head = `mode ${status.mode}, ${leader}, term ${status.term}, commit ${status.commitIndex}${level}`;
  const view = `as ${status.id} sees it${status.waiting === null ? '' : `; ${status.id} is not ready: ${status.waiting}`}`;
  const rows = status.members.map((member) => [
    member.id,
    member.role ?? '-',
    stateOf(member),
    voterText(member, status.commitIndex),
    member.peer,
    member.appliedIndex === null ? '-' : String(member.appliedIndex),
    member.matchIndex === null ? '-' : String(member.matchIndex),
    member.lagMs === null ? '-' : `${member.lagMs} ms`,
  ]);
  const joint = status.joint ? '; the members are being changed' : '';
  const waiting = status.applicants.map(
    ({ id, peer }) => `\n${id} at ${peer} waits to be added: quorate cluster add ${id}`,
  );
  const table = formatTable(['ID', 'ROLE', 'STATE', 'VOTER', 'PEER', 'APPLIED', 'MATCH', 'LAG'], rows);
  const last = status.lastHandOver ?? null;
  const handOver =
    last === null
      ? ''
      : `\n\nlast hand-over: ${last.from} to ${last.to}, ${new Date(last.atMs).toISOString()} (${last.why})`;
  const health = renderHealth(status.members, told);
  const uncopied = renderUncopied(status);
  const kept = renderRetention(status.id, told);
  const archive = mergeArchiveStatus(status, [...told.values()]);
  const archived =
    archive === null ? '' : `\n\n${formatArchiveStatus(archive)}${describeArchiveSettingsMismatch(told)}`;
  const below = `${uncopied}${versionsText(status.members)}${kept}${archived}${handOver}${waiting.join('')}`;
  return `${head}, ${view}${joint}\n\n${table}\n\n${health}${below}`;
}

const header = ['ID', 'HTTP', 'TERM', 'WRITE', 'WAIT', 'FREE', 'LOOP', 'EXPORTS', 'BLOCKS'];

/** @param told the reports of the nodes that answered */
function renderHealth(members: ClusterStatus['members'], told: ReadonlyMap<string, ClusterStatus>): string {
  const rows = members.map(({ id, http }) => {
    const { term, disk, logWrites, queues, eventLoopDelayP99Ms: loopMs } = told.get(id) ?? {};
    return [
      id,
      http ?? '-',
      shown(term),
      milliseconds(logWrites?.syncP50Ms),
      milliseconds(logWrites?.queueP50Ms),
      disk === undefined ? '-' : spaceText(disk),
      milliseconds(loopMs),
      shown(queues?.exports),
      shown(queues?.blocks),
    ];
  });
  return formatTable(header, rows);
}

const shown = (value: number | undefined): string => (value === undefined ? '-' : String(value));

function milliseconds(value: number | undefined): string {
  return value === undefined ? '-' : `${value < 10 ? value.toFixed(1) : value.toFixed(0)} ms`;
}

function spaceText({ freeBytes, totalBytes, level }: Required<ClusterStatus>['disk']): string {
  if (totalBytes === 0) return '-';
  const gibi = freeBytes / 2 ** 30;
  const size = gibi < 1 ? `${(1_024 * gibi).toFixed(0)} MiB` : `${gibi.toFixed(gibi < 100 ? 1 : 0)} GiB`;
  const mark = { ample: '', low: ' low', reserve: ' full' }[level] ?? '';
  return `${size} ${Math.floor((100 * freeBytes) / totalBytes)} %${mark}`;
}

/**
 * The lines, or '' when there is nothing to say.
 * @param by the node that was asked
 * @param told the reports of the nodes that answered
 */
function renderRetention(by: string, told: ReadonlyMap<string, ClusterStatus>): string {
  const settings = [...told].flatMap(([id, { retention }]) => (retention === undefined ? [] : [{ id, ...retention }]));
  const texts = settings.map((one) => ({ id: one.id, text: settingText(one) }));
  const [first] = texts;
  const isOne = texts.every(({ text }) => text === first?.text);
  const trimmed = told.get(by)?.retention;
  const lines: string[] = [];
  if (first !== undefined && (!isOne || first.text !== forEver || (trimmed?.trimmedTo ?? 0) > 0)) {
    const kept = isOne
      ? first.text
      : `${texts.map(({ id, text }) => `${id} ${text}`).join('; ')} (give all nodes the same value: the value of the leader counts)`;
    lines.push(`retention: ${kept}${trimmed === undefined ? '' : trimmedText(trimmed)}`);
  }
  for (const [id, { clockAlarm }] of told) if (clockAlarm != null) lines.push(`clock alarm on ${id}: ${clockAlarm}`);
  return lines.map((line) => `\n\n${line}`).join('');
}

const forEver = 'for ever';

function settingText({ ageMs, bytes }: RetentionStatus): string {
  const parts = [...(ageMs === null ? [] : [formatAge(ageMs)]), ...(bytes === null ? [] : [formatBytes(bytes)])];
  return parts.length === 0 ? forEver : parts.join(', ');
}

function trimmedText({ trimmedTo, trimmedToMs }: RetentionStatus): string {
  if (trimmedTo === 0 || trimmedToMs === null) return '; nothing has expired';
  return `; spans stored up to ${new Date(trimmedToMs).toISOString()} have expired (log entry ${trimmedTo})`;
}
