/** Loaded by `--import` into the nodes of a TestCluster with `extendDeadlines`. Has no effect on a packaged build. */
import { extendRequestDeadlines } from './time-limits.ts';

extendRequestDeadlines();
