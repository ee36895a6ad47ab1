exports.Queue = require('bullmq').Queue;
