/**
 * Formats replicas, messages and entries for scenario output, one line each. `5@2` is index 5 in term 2, `t2` is a
 * term, and `s1` is a replication session. The files in scenarios/ contain this output, so it must not change.
 */
import type { Message } from '../../src/raft/message.ts';
import type { Entry, LogIndex, Term, LogWrite } from '../../src/raft/types.ts';
import { formatMembers, type TestReplica, getTail, formatPayload } from './test-replica.ts';

export const formatPosition = (entry: { readonly index: LogIndex; readonly term: Term }): string =>
  `${entry.index}@${entry.term}`;

/** Returns `3@1 a`, or just `3@1` for an entry from the initial log of a scenario. */
const formatEntry = (entry: Entry): string => {
  const text = formatPayload(entry);
  return text === formatPosition(entry) ? text : `${formatPosition(entry)} ${text}`;
};

export const formatEntries = (entries: readonly Entry[]): string => `[${entries.map(formatEntry).join(', ')}]`;

export function formatMessage(message: Message): string {
  return `${message.from}->${message.to} ${message.type} t${message.term} ${formatMessageBody(message)}`.trimEnd();
}

function formatMessageBody(message: Message): string {
  switch (message.type) {
    case 'timeout-now':
      return `last=${message.lastIndex}`;
    case 'pre-vote':
    case 'vote':
      return `last=${formatPosition({ index: message.lastIndex, term: message.lastTerm })}${message.type === 'vote' && message.transfer ? ' transfer' : ''}`;
    case 'pre-vote-reply':
      return `${message.granted ? 'granted' : 'refused'} for t${message.campaignTerm}`;
    case 'vote-reply':
      return message.granted ? 'granted' : 'refused';
    case 'append': {
      const previous = formatPosition({ index: message.previousIndex, term: message.previousTerm });
      return `s${message.session} after=${previous} ${formatEntries(message.entries)} commit=${message.commit}`;
    }
    case 'append-reply': {
      const { result } = message;
      if (result.accepted) return `s${message.session} match=${result.match}`;
      const hint = formatPosition({ index: result.hintIndex, term: result.hintTerm });
      return `s${message.session} no-match-at=${result.rejected} hint=${hint}`;
    }
    case 'heartbeat':
      return `s${message.session} round=${message.round} commit=${message.commit}`;
    case 'heartbeat-reply':
      return `s${message.session} round=${message.round}`;
    case 'read-index':
      return message.requestId;
    case 'snapshot':
      return `s${message.session} base=${formatPosition(message.base.position)}`;
    case 'read-index-reply':
      break;
  }
  return `${message.requestId} ${message.index === null ? 'not confirmed' : `index=${message.index}`}`;
}

/** `begin anew` means that a snapshot replaces the whole log. */
export function formatWrite(write: LogWrite): string {
  if ('base' in write)
    return `${write.replacesLog ? 'begin anew' : 'trim'} after ${formatPosition(write.base.position)}`;
  const truncation = write.truncateFrom === null ? '' : `truncate from ${write.truncateFrom}, `;
  return `${truncation}${formatEntries(write.entries)}`;
}

/** Returns the fields of a replica whose changes are printed after each command. */
export function summarizeState(replica: TestReplica): Map<string, string> {
  const { raft } = replica;
  const fields = new Map<string, string>();
  fields.set('role', raft.role);
  fields.set('term', `${raft.term}`);
  fields.set('vote', raft.vote ?? '-');
  if (raft.role === 'follower') fields.set('leader', raft.leader ?? '-');
  fields.set('last', formatPosition(raft.last));
  fields.set('durable', `${raft.durable}`);
  fields.set('commit', `${raft.commit}`);
  if (raft.configuration.index > 0) fields.set('members', formatMembers(raft.configuration.configuration));
  if (raft.transferTarget !== null) fields.set('transfer', raft.transferTarget);
  if (raft.lostTail !== null) fields.set('recovering', formatPosition(raft.lostTail));
  return fields;
}

export function formatState(replica: TestReplica): string[] {
  if (!replica.isRunning) return [`${replica.id} down, disk last=${formatPosition(getTail(replica.disk.entries))}`];
  const fields = [...summarizeState(replica)].map(([name, value]) =>
    name === 'role' ? value : `${name}=${value.includes(' ') ? `(${value})` : value}`,
  );
  const lines = [`${replica.id} ${fields.join(' ')}`];
  for (const [peer, progress] of replica.raft.progress ?? []) {
    const { state, match, next, inflightMessages, session, isPaused } = progress;
    const inflight = isPaused ? `${inflightMessages} paused` : `${inflightMessages}`;
    lines.push(`  to ${peer}: ${state} match=${match} next=${next} inflight=${inflight} s${session}`);
  }
  return lines;
}

/** Returns a line such as `1: term 0 -> 1, commit 2 -> 3`, or null if nothing changed. */
export function formatStateChange(id: string, before: Map<string, string>, after: Map<string, string>): string | null {
  const names = [...new Set([...before.keys(), ...after.keys()])];
  const changes = names
    .map((name) => ({ name, from: before.get(name) ?? '-', to: after.get(name) ?? '-' }))
    .filter(({ from, to }) => from !== to)
    .map(({ name, from, to }) => `${name} ${from} -> ${to}`);
  return changes.length === 0 ? null : `${id}: ${changes.join(', ')}`;
}
