import type { LogConsumer } from '../../src/replication/replica/log-consumer.ts';
import type { Entry } from '../../src/raft/types.ts';

/** Shows a test every committed entry, in log order, once a run. */
export const logFollower = (apply: (entry: Entry) => void): LogConsumer => ({
  name: 'test',
  applied: null,
  apply,
  trimTo: () => undefined,
  installBase: () => undefined,
  close: async () => undefined,
});
