#!/bin/sh
# Executes one shard of a matrix or a search in each task of a Slurm array job:
#
#     sbatch --array=1-8 shard.sbatch matrix --systems raft --env sim --seeds 400 --seed 1 --store shards
#
# The variable SPLITBRAIN selects the program (default: `splitbrain` on the PATH). The variable SHARDS sets the number
# of shards if the array contains only some of them. See docs/guides/search.md.
#
#SBATCH --job-name=splitbrain
#SBATCH --cpus-per-task=1
#SBATCH --output=splitbrain-%A-%a.out
set -u
command=$1
shift
# Exit code 4 is a failure of the harness or a host. The next attempt of a matrix repeats only the failed runs.
for _ in 1 2 3; do
    "${SPLITBRAIN:-splitbrain}" "$command" --shard "auto${SHARDS:+/$SHARDS}" "$@"
    code=$?
    [ $code = 4 ] || break
done
exit $code
