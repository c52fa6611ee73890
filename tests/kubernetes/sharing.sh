# The part of follow-page in which Alice and Bob share two worker groups.

# The longest name that the chart allows. A server takes the name of its pod, which has 30 more characters.
plain=plain-processors-of-30-letters

as_bob() { DIVCO_TOKEN=${tokens[bob-lab]} "$@"; }

in_torch_worker() { kubectl exec deployment/divco-worker-torch -- "$@"; }

list_pods() { kubectl get pods --output json | jq --compact-output '.items[] | [.metadata.name, .status.phase, .status.containerStatuses[].restartCount]'; }

# expect_group SWEEP GROUP
expect_group() { expect "the group of $1" "$2" "$(query '.status.trials[0].devices[0] | split("-")[2]' get "$1")"; }

# await_end SWEEP STATE
await_end() {
    await query '.status.trials[0].state | test("succeeded|failed"; "i")' get "$1"
    query ".status.trials[0].state | test(\"$2\"; \"i\")" get "$1" >/dev/null || { divco get "$1" >&2; false; }
}

# issue NAME ISSUER OPTION...: writes NAME.crt and NAME.key. Without an issuer, the certificate signs itself.
issue() {
    openssl req -x509 -config /dev/null -days 90 -newkey rsa:2048 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" \
        ${2:+-CA "$2.crt" -CAkey "$2.key"} "${@:3}" 2>/dev/null
}

# A managed Redis sends an intermediate authority with its certificate, and its clients only know the root.
give_redis_an_intermediate() {
    local authority=(-addext basicConstraints=critical,CA:true -addext keyUsage=keyCertSign)
    issue ca "" "${authority[@]}"
    issue middle ca "${authority[@]}"
    issue api middle -addext subjectAltName=DNS:divco-redis -addext extendedKeyUsage=serverAuth
    cat middle.crt >>api.crt
    kubectl create secret generic divco-redis-tls --from-file={ca.crt,api.crt,api.key} --dry-run=client --output yaml | kubectl apply -f -
}

install_groups() {
    follow "Create the Secrets" "s/namespace divco/namespace $team/"
    divco token alice --max-priority 10 --file ~/divco-keys/tokens >/dev/null # the next section sends the file again
    follow "Add a user" 's/^divco token[^#]*/tokens[bob-lab]=$(&) /'
    give_redis_an_intermediate
    follow "Choose the settings"
    cat >>values.yaml <<END
allowCode: true
workerGroups:
  $plain: {replicas: 1}
  torch: {replicas: 1, cpus: 2, image: "my-divco:1", scratchGigabytes: 0.2}
END
    follow Install
    connect
    await query '.devices | length == 3' devices
}

# The group has one device, and Bob's trial never ends. The other group's devices are free, but neither trial may use them.
preempt() {
    follow Train "/^divco /d; s/workers: 2/workers: 1, groups: [$plain]/"
    make_endless photos.yaml >long.yaml
    as_bob divco submit long.yaml --id long
    await_steps long 1
    expect_group long plain

    sed 's/workers: 1/&, priority: 10/' photos.yaml >urgent.yaml
    divco submit urgent.yaml --id urgent
    await_end urgent succeeded
    await_steps long 1
    expect_group long plain
    # Only a pause makes this trial write a checkpoint.
    await query '.status.trials[0].checkpoint.step > 0' get long
    say "Bob's trial has paused for Alice's at step $(checkpoint long step)"
}

has_no_download() { in_torch_worker sh -c '! find /scratch -name download | grep .'; }

fill_disk() {
    cp "$repository/tests/kubernetes/downloader.py" .
    cat >modest.yaml <<END
apiVersion: divco/v1
kind: Sweep
metadata: {name: downloader}
spec:
  resources: {workers: 1, groups: [torch]}
  trial:
    module: downloader.py:main
    arguments: {name: settings, megabytes: 1}
    batch_size: 8
    steps: 1000000
    report_every: 2
    shards: {data: 1}
END
    divco submit modest.yaml --id modest
    await_steps modest 1
    expect_group modest torch

    sed 's/settings, megabytes: 1/download, megabytes: 400/' modest.yaml >greedy.yaml
    as_bob divco submit greedy.yaml --id greedy
    await_end greedy failed
    local reason
    reason=$(query '.status.trials[0].reason' get greedy)
    say "Bob's trial has failed: $reason"
    grep -q "scratch folder" <<<"$reason"
    await has_no_download

    await_steps modest 1
    expect "the runs and incidents of Alice's trial" "1 0" "$(query '.status.trials[0] | "\(.runs) \(.incident_count // 0)"' get modest)"
}

device_of() { query '.status.trials[0].devices[0]' get "$1"; }

# Alice's trial moves to the other device of its group. Bob's has no other, so it waits.
cordon() {
    local device pod
    device=$(device_of modest)
    divco cordon "$device" --reason "a new fan"
    await query ".status.trials[0].devices[0] | . != null and . != \"$device\"" get modest
    await_steps modest 1
    divco cordon --lift "$device"
    say "Alice's trial has left $device for $(device_of modest)"

    await_steps long 1
    pod=$(kubectl get pods --output name | sed -n 's|^pod/\(divco-worker-plain.*\)|\1|p')
    divco cordon "$pod"
    await query ".status.trials[0] | (.devices | length) == 0 and .checkpoint.step >= $step" get long
    divco devices
    say "Bob's trial has left $pod at step $(checkpoint long step): $(query '.status.trials[0].reason' get long)"
    divco cordon --lift "$pod"
    await_steps long 1
}

# Neither trial writes checkpoints by itself, so only the workers' last save can carry its steps over the upgrade.
upgrade() {
    local -A reached
    for sweep in long modest; do
        await_steps $sweep 1
        reached[$sweep]=$step
    done

    sed -i 's/my-divco:1/my-divco:2/' values.yaml
    follow "Upgrade or change a setting"
    connect
    await query "[.servers[].build] == [range(4) | \"9${version:1}+$commit\"]" devices
    for sweep in long modest; do
        await_steps $sweep 1
        await query ".status.trials[0].checkpoint.step >= ${reached[$sweep]}" get $sweep
        say "$sweep: step ${reached[$sweep]} before the upgrade, and a checkpoint of step $(checkpoint $sweep step) after it"
    done
}

share_cluster() {
    become Helm lab
    install_groups
    local pods
    pods=$(list_pods)

    # Some code ignores TMPDIR. The kubelet only measures volumes about once a minute, so /tmp stays full from here on.
    in_torch_worker sh -c 'head -c 200M /dev/zero 2>&1 >/tmp/full | grep "No space left"'
    preempt
    fill_disk
    expect "the pods and their restarts" "$pods" "$(list_pods)"
    expect "evictions" "" "$(kubectl get events --field-selector reason=Evicted --output name)"
    say "no pod was evicted or restarted"

    cordon
    upgrade
    divco stop long
    divco stop modest
    compare_weights long
    compare_weights modest

    follow Uninstall
    await has_no_pods
}
