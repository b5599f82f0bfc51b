import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { asIndex } from '../../src/raft/types.ts';
import { encodeBaseRecord } from '../../src/store/log/base-record.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { baseKey } from '../../src/store/log/log-keys.ts';

/**
 * Rewrites the base record of a stopped node as if the log had been trimmed through `index`. Returns the timestamp of
 * the entry at `index`.
 */
export async function trimLog(dataDir: string, index: number): Promise<number> {
  const platform = await openRealPlatform({ dataDir });
  const log = await BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') });
  const { base } = log;
  if (base === null) throw new Error('the log has no base record');
  const { term, hash, timeMs } = await log.read(asIndex(index));
  await log.close();
  const kvStore = await platform.disk.openKeyValue('log');
  const record = encodeBaseRecord({ ...base, position: { index: asIndex(index), term, hash }, timeMs });
  await kvStore.batch([{ type: 'put', key: baseKey, value: record }], { sync: true });
  await kvStore.close();
  return timeMs;
}
