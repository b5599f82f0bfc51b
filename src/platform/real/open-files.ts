/** Reads this process's file descriptor limit. */
import { report } from 'node:process';

interface Report {
  readonly userLimits?: { readonly open_files?: { readonly soft: number | 'unlimited' } };
}

/** Returns Infinity if there is no limit. */
export function getOpenFileLimit(): number {
  // The diagnostic report is Node.js's only API for this. Exclude its network section, whose DNS lookups are slow.
  Object.assign(report, { excludeNetwork: true });
  const { userLimits } = report.getReport() as Report;
  const soft = userLimits?.open_files?.soft;
  return typeof soft === 'number' ? soft : Number.POSITIVE_INFINITY;
}
