/** Loaded by `--import` into the nodes of a TestCluster if deadlines are extended. Has no effect on a packaged build. */
import { extendRequestDeadlines } from './time-limits.ts';

extendRequestDeadlines();
