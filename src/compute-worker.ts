/** The entry point of a node's worker threads. */
import { serveTasks } from './platform/real/worker-threads.ts';
import { findWorkerTask, maintenanceTaskNames } from './worker-tasks.ts';

serveTasks(findWorkerTask, maintenanceTaskNames);
