/** Reads this process's file descriptor limit. */
import { report } from 'node:process';

interface DiagnosticReport {
  readonly userLimits?: { readonly open_files?: { readonly soft: number | 'unlimited' } };
}

/** Returns Infinity if there is no limit. */
export function getOpenFileLimit(): number {
  // The diagnostic report is Node.js's only API for this. Exclude its network section, whose DNS lookups are slow.
  Object.assign(report, { excludeNetwork: true });
  const { userLimits } = report.getReport() as DiagnosticReport;
  const softLimit = userLimits?.open_files?.soft;
  return typeof softLimit === 'number' ? softLimit : Number.POSITIVE_INFINITY;
}
