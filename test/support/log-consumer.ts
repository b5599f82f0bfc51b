import type { LogConsumer } from '../../src/replication/replica/log-consumer.ts';
import type { Entry } from '../../src/raft/types.ts';

/** Creates a log consumer that passes every committed entry to `apply`, in log order and once per node start. */
export const createTestConsumer = (apply: (entry: Entry) => void): LogConsumer => ({
  name: 'test',
  applied: null,
  apply,
  trimTo: () => undefined,
  installBase: () => undefined,
  close: async () => undefined,
});
