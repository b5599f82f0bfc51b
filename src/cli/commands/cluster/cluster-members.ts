/** `quorate cluster add`, `replace` and `remove`: change the membership of a running cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ApiResponse } from '../../../api/v1/client-types.ts';
import { pluralize } from '../../../common/format.ts';
import { limits } from '../../../common/limits.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchClusterStatus } from '../../client/cluster-api.ts';
import { ApiRequestError, fetchJson, type FetchOptions } from '../../client/fetch-json.ts';
import { formatUnreplicated } from './unreplicated.ts';

type MembershipResponse = ApiResponse<'addMember'>;

const membersPath = '/api/v1/cluster/members';
const joinPollIntervalMs = 250;

/** Settings of `quorate cluster remove` and `replace`. */
const removeMemberSettings = defineSettings({
  ...connectionSettings,
  force: createBooleanSetting(
    'Removes the member even if it holds the only copy of some spans (`ap` mode). Those spans are lost.',
  ),
});

export const clusterAdd = defineClientCommand({
  command: 'add <id>',
  describe: 'Add a node that was started with --join; it becomes a voter once it has caught up',
  args: { id: 'ID of the node to add' },
  settings: connectionSettings,
  ignoredFlags: ['force'],
  examples: {
    '$0 start --id n4 --data ./data/n4 --join 10.0.0.1:4319 --peer 10.0.0.4:4319 --peer-tls ./certs/n4': '',
    '$0 cluster add n4': '',
  },
  run: ({ url }, { id }) => addMember(url, { id: String(id) }, `${String(id)} was added`),
});

export const clusterReplace = defineClientCommand({
  command: 'replace <id> <by>',
  describe: 'Replace a member with a node that was started with --join, once that node has caught up',
  args: { id: 'ID of the member to remove', by: 'ID of the replacement node' },
  settings: removeMemberSettings,
  run: async ({ url, force }, { id, by: replacementId }) => {
    if (force) await warnOfUnreplicatedSpans(url, String(id));
    const body = { id: String(replacementId), replaces: id, ...(force && { force }) };
    const message = `${String(replacementId)} was added and will replace ${String(id)}`;
    await addMember(url, body, message);
  },
});

export const clusterRemove = defineClientCommand({
  command: 'remove <id>',
  describe: 'Remove a member (you must then stop the node and delete its data directory yourself)',
  args: { id: 'ID of the member to remove' },
  settings: removeMemberSettings,
  run: async ({ url, force }, argv) => {
    const id = String(argv['id']);
    if (force) await warnOfUnreplicatedSpans(url, id);
    const path = `${membersPath}/${encodeURIComponent(id)}${force ? '?force=true' : ''}`;
    await changeMembership(url, path, { method: 'DELETE' }, `${id} was removed`);
  },
});

/** If the node is still starting, waits for it and asks again. */
async function addMember(url: string, body: { readonly id: string }, successMessage: string): Promise<void> {
  try {
    await changeMembership(url, membersPath, { body }, successMessage);
  } catch (error) {
    const isConflict = error instanceof ApiRequestError && error.details.code === 'conflict';
    if (!isConflict || !(await waitForApplicant(url, body.id))) throw error;
    await changeMembership(url, membersPath, { body }, successMessage);
  }
}

/** Resolves with false if the node is already a member, or does not connect in time. */
async function waitForApplicant(url: string, nodeId: string): Promise<boolean> {
  const deadlineMs = performance.now() + limits.joinWaitMs;
  for (let attempt = 0; performance.now() < deadlineMs; attempt += 1) {
    // The rejection of the change is the error to report.
    const status = await fetchClusterStatus(url).catch(() => null);
    if (status === null || status.members.some(({ id, voter, learner }) => id === nodeId && (voter || learner)))
      return false;
    if (status.applicants.some(({ id }) => id === nodeId)) return true;
    if (attempt === 0) process.stderr.write(`waiting up to ${limits.joinWaitMs / 1_000}s for ${nodeId} to connect\n`);
    await sleep(joinPollIntervalMs);
  }
  return false;
}

async function changeMembership(
  url: string,
  path: string,
  request: FetchOptions,
  successMessage: string,
): Promise<void> {
  const { voters, learners } = (await fetchJson(url, path, request)) as MembershipResponse;
  const learnerSuffix = learners.length === 0 ? '' : `, catching up: ${learners.join(', ')}`;
  process.stdout.write(`${successMessage}; voters: ${voters.join(', ')}${learnerSuffix}\n`);
}

/** Reports the spans that the cluster loses if this member is removed before it has replicated them. */
async function warnOfUnreplicatedSpans(url: string, memberId: string): Promise<void> {
  const { members, mode, unsettled: undrainedIds } = await fetchClusterStatus(url);
  const member = members.find(({ id }) => id === memberId);
  if (member === undefined) return;
  const advice = 'Keep its data directory, and run `quorate export` to send them to the cluster.';
  const text = formatUnreplicated(memberId, member.uncopied);
  if (text !== null) process.stdout.write(`${text}, ${pluralize(member.uncopied?.spans ?? 0, 'span')}. ${advice}\n`);
  else if (mode === 'ap' || undrainedIds.includes(member.id))
    process.stdout.write(`${memberId} may have unreplicated spans. ${advice}\n`);
}
