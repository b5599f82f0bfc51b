/** `quorate cluster mode`: switches what an acknowledged export means, while the cluster works. */
import { connectionSettings } from '../../../config/command-flags.ts';
import { type Mode, modes } from '../../../raft/types.ts';
import { requestCluster, type ClusterStatus } from '../../client/cluster-api.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson, ApiRequestError } from '../../client/fetch-json.ts';
import { uncopiedText } from './uncopied.ts';
import { manualPage } from '../../../common/program-files.ts';

const meanings: Readonly<Record<Mode, string>> = {
  cp: 'an acknowledged export is on the disks of a majority of the nodes, and every lookup finds it',
  ap: 'an acknowledged export is on the disk of the node that took it, and the others get it soon',
};
const pollIntervalMs = 250;
/** A line about what is left is worth reading only if it takes this long. */
const timeoutMs = 1_000;

export const clusterMode = defineCommand({
  command: 'mode <mode>',
  describe: 'Switch what an acknowledged export means: cp (a majority has it) or ap (one node has it)',
  args: { mode: modes.join(' or ') },
  settings: connectionSettings,
  epilogue: `${manualPage('modes')} says what each mode promises, and when to choose it.`,
  run: async ({ url }, argv) => {
    const mode = modes.find((one) => one === argv['mode']);
    if (mode === undefined)
      throw new CommandError(`${JSON.stringify(argv['mode'])} is not a mode. Use ${modes.join(' or ')}.`);
    const { modeEpoch } = await requestCluster(url).catch((error: unknown) => {
      throw error instanceof ApiRequestError && error.details.code === 'forbidden'
        ? new CommandError(`${error.message} A switch of the mode needs the roles read and admin.`)
        : error;
    });
    const request = { body: { mode, modeEpoch } };
    const switched = (await fetchJson(url, '/api/v1/cluster/mode', request)) as Pick<ClusterStatus, 'modeEpoch'>;
    const already = switched.modeEpoch === modeEpoch ? ' already' : ' now';
    process.stdout.write(`The cluster is in mode ${mode}${already}: ${meanings[mode]}.\n`);
    process.stdout.write(`${endOf(await whenFollowed(url, switched.modeEpoch), mode)}\n`);
  },
});

/** Nodes that were removed may still be connected, and follow no switch. */
const votersOf = ({ members }: ClusterStatus): ClusterStatus['members'] => members.filter(({ voter }) => voter);

/** Waits until every connected member has followed, and in CP until it has copied what it took in AP. */
async function whenFollowed(url: string, epoch: number): Promise<ClusterStatus> {
  const sinceMs = performance.now();
  let told = '';
  for (;;) {
    const status = await requestCluster(url);
    const left = votersOf(status).filter(
      ({ id, connected, modeEpoch }) => connected && ((modeEpoch ?? 0) < epoch || status.unsettled?.includes(id)),
    );
    if (left.length === 0 || status.modeEpoch > epoch) return status;
    const line = left.map(({ id, uncopied }) => uncopiedText(id, uncopied) ?? `${id} follows`).join('; ');
    if (performance.now() - sinceMs > timeoutMs && line !== told) process.stdout.write(`${(told = line)}\n`);
    await new Promise((resolve) => {
      setTimeout(resolve, pollIntervalMs);
    });
  }
}

/** What is left to say once all connected members have followed. */
function endOf(status: ClusterStatus, mode: Mode): string {
  const { unsettled = [] } = status;
  const members = votersOf(status);
  const away = members.filter(({ connected }) => !connected).map(({ id }) => id);
  const behind = away.filter((id) => mode === 'ap' || unsettled.includes(id));
  const outdated = members.filter(({ askedMode }) => askedMode !== null && askedMode !== mode).map(({ id }) => id);
  return [
    behind.length === 0
      ? 'Every node has followed.'
      : `${behind.join(' and ')} cannot be reached, and will follow once connected again.`,
    ...(outdated.length === 0
      ? []
      : [`--mode of ${outdated.join(' and ')} names the other mode. It has no effect any more: correct it there.`]),
  ].join('\n');
}
