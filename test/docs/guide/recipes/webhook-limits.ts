export const limits = {
  webhooks: { perGroup: { concurrency: 2, rate: { max: 5, perSeconds: 1 } } },
};
