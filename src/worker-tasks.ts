/** The tasks that a node runs on its worker threads. Each thread loads everything that this file imports. */
import type { AnyTask } from './platform/compute.ts';
import { verifyPackTask, writePackTask } from './store/packs/pack-tasks.ts';
import { buildScanIndexTask, verifyScanIndexTask } from './store/segments/scan-index-builder.ts';

const tasks: readonly AnyTask[] = [buildScanIndexTask, verifyScanIndexTask, writePackTask, verifyPackTask];

export const findWorkerTask = (name: string): AnyTask | undefined => tasks.find((task) => task.name === name);
