/**
 * The error rate at which failures are shown in red. Most systems have a few, and highlighting them all would hide
 * those that matter.
 */

const highErrorRate = 0.01;

export const isHighErrorRate = (failed: number, total: number): boolean =>
  failed > 0 && failed >= highErrorRate * total;
