/** The health of each node in `quorate cluster status`, as the node reports it: writes, space, delays, queues. */
import type { ClusterStatus } from '../../client/ask-cluster.ts';
import { formatTable } from '../../output/table.ts';

const header = ['ID', 'HTTP', 'TERM', 'WRITE', 'WAIT', 'FREE', 'LOOP', 'EXPORTS', 'BLOCKS'];

/** @param told the reports of the nodes that answered */
export function renderHealth(members: ClusterStatus['members'], told: ReadonlyMap<string, ClusterStatus>): string {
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
