# Executes a matrix as 8 shards. docs/guides/search.md shows how to start the Job and to merge its results.
apiVersion: batch/v1
kind: Job
metadata:
  name: splitbrain-matrix
spec:
  completionMode: Indexed
  # This number must be equal to the number in `--shard auto/8`.
  completions: 8
  parallelism: 8
  backoffLimitPerIndex: 2
  podFailurePolicy:
    rules:
      # The cluster has evicted the pod. The next pod continues the shard.
      - action: Ignore
        onPodConditions: [{type: DisruptionTarget}]
      # Exit code 4 is a failure of the harness or a host. All other exit codes are not retried.
      - action: FailIndex
        onExitCodes: {operator: NotIn, values: [4]}
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534}
      containers:
        - name: shard
          # Built from runner.Dockerfile, which `splitbrain export docker` writes.
          image: splitbrain
          imagePullPolicy: IfNotPresent
          args: [matrix, --shard, auto/8, --store, /results, --jobs, "1",
                 --systems, raft, --env, sim, --time-limit, 60s, --seeds, "400", --seed, "1"]
          resources:
            requests: {cpu: "1", memory: 256Mi}
          volumeMounts: [{name: results, mountPath: /results}]
      volumes:
        # With several nodes, the claim needs the access mode ReadWriteMany.
        - name: results
          persistentVolumeClaim: {claimName: splitbrain-results}
