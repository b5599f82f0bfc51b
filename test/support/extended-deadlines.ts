/** Loaded by `--import` into the nodes of a TestCluster that has `extendDeadlines`. It has no effect on a packaged build. */
import { extendRequestDeadlines } from './time-limits.ts';

extendRequestDeadlines();
