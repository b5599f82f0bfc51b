/** A worker process of a campaign: receives seeds, and sends back the outcome of each. */
import { type CampaignOptions, runSeed } from './campaign.ts';

const fixedOptions = JSON.parse(process.env['SIM_FIXED'] ?? '{}') as CampaignOptions['fixedOptions'];

// Ctrl-C reaches the whole process group. The campaign stops handing out seeds, and the worker finishes its current
// one.
process.on('SIGINT', () => undefined);
process.on('disconnect', () => process.exit());
process.on('message', (seed: number) => {
  void runSeed(seed, fixedOptions).then((outcome) =>
    // Ignore send errors: the campaign may have been killed.
    process.send?.(outcome, undefined, undefined, () => undefined),
  );
});
