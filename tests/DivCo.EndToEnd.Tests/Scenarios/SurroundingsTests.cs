using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Commands in surroundings about which a wrong guess would cost a training.</summary>
[Trait("speed", "long")]
public sealed class SurroundingsTests
{
    [Theory]
    [InlineData("run sweep.yaml", "--results")]
    [InlineData("serve", "--results")]
    [InlineData("download sweep", "--to")]
    [InlineData("generate sweep", "--output-dir")]
    public async Task The_address_of_a_bucket_is_no_folder(string command, string option)
    {
        await using var scenario = new Scenario();
        scenario.Write("sweep.yaml", Specs.Tiny());
        var result = await scenario.Run([.. command.Split(' '), option, "s3://bucket/runs"]);
        result.MustEndWith(2);
        Assert.Mentions(result.Errors, option, "s3://bucket/runs", "URL");
        Assert.Empty(Directory.GetDirectories(scenario.Folder, "s3*"));
    }

    [Fact]
    public async Task A_job_that_has_GPUs_does_not_train_on_CPUs()
    {
        await using var scenario = new Scenario();
        scenario.Environment["SLURM_JOB_ID"] = "7";
        scenario.Environment["SLURM_GPUS_ON_NODE"] = "1";
        scenario.Environment["CUDA_VISIBLE_DEVICES"] = "-1";
        var result = await scenario.Run("run", scenario.Write("sweep.yaml", Specs.Tiny()));
        result.MustEndWith(2);
        Assert.Mentions(result.Errors, "--devices cpu");
    }

    /// <summary>Both nodes' names resolve to loopback, and their first network leads nowhere.</summary>
    [Fact]
    public async Task The_nodes_of_a_job_meet_on_the_network_of_their_default_route()
    {
        Assert.SkipWhen(Network.FindSkipReason() is not null, "this machine can't create networks");
        await using var scenario = new Scenario();
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 2));
        const string Script = """
            mount -t tmpfs tmpfs /run
            echo "127.0.1.1 localhost $HOSTNAME" >hosts
            mount --bind hosts /etc/hosts
            for i in 0 1; do
                ip netns add node$i
                ip -n node$i link add docker0 type veth peer unused
            done
            ip link add eth0 netns node0 type veth peer eth0 netns node1
            for i in 0 1; do
                ip -n node$i address add 172.17.0.1/16 dev docker0
                ip -n node$i address add 10.9.0.1$i/24 dev eth0
                for link in lo docker0 unused eth0; do ip -n node$i link set $link up; done
                ip -n node$i route add default via 10.9.0.1
            done
            export SLURM_JOB_ID=7 SLURM_STEP_ID=0 SLURM_STEP_NUM_TASKS=2 SLURM_JOB_NUM_NODES=2
            SLURM_PROCID=1 SLURM_NODEID=1 ip netns exec node1 "$0" run sweep.yaml --devices cpu:1 &
            SLURM_PROCID=0 SLURM_NODEID=0 ip netns exec node0 "$0" run sweep.yaml --devices cpu:1
            wait $!
            """;
        var job = scenario.Start("job", "unshare", ["--net", "--mount", "bash", "-ec", Script, Installation.Divco]);
        Assert.True(await job.WaitForExit(Deadline.Training) == 0, $"{job}");
    }

    [Theory]
    [InlineData("serve --no-restart", "nobody")]
    [InlineData("serve --no-restart", "54321")]
    public async Task A_results_folder_of_a_colleague_is_refused_with_the_name_of_its_owner(
        string command,
        string owner
    )
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root can give a folder to another user");
        await using var scenario = new Scenario();
        scenario.Write("sweep.yaml", Specs.Tiny());

        // Without its capabilities, root is like any other user.
        var script = $"""
            install -d -m 700 -o {owner} results/.divco/records
            exec setpriv --bounding-set -all --inh-caps -all "$0" {command} --results results
            """;
        var refused = scenario.Start("divco", "bash", ["-ec", script, Installation.Divco]);
        Assert.True(await refused.WaitForExit() == 2, $"{refused}");
        Assert.Mentions(refused.Errors.Text, $"user {owner}", "--results");
    }

    [Fact]
    public async Task A_login_node_can_ask_conda_for_the_build_for_GPUs()
    {
        await using var scenario = new Scenario();
        scenario.Environment["XDG_DATA_HOME"] = scenario.Folder;
        scenario.Environment["CUDA_VISIBLE_DEVICES"] = "-1";
        var conda = scenario.Write("conda", "#!/bin/sh\necho \"CUDA $CONDA_OVERRIDE_CUDA $*\" >&2\nexit 1\n");
        File.SetUnixFileMode(conda, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        Assert.Mentions(
            (await scenario.Run("install-torch", "--with", conda, "--cuda")).Errors,
            "CUDA 12.9",
            "libtorch=2.10=cuda*"
        );
    }

    [Fact]
    public async Task An_environment_that_only_has_a_prefix_installs_with_its_conda()
    {
        await using var scenario = new Scenario();
        scenario.Environment["XDG_DATA_HOME"] = scenario.Folder;
        scenario.Environment["CONDA_PREFIX"] = scenario.Folder;
        scenario.Environment["MAMBA_EXE"] = "";
        scenario.Environment["CONDA_EXE"] = "";
        scenario.Environment["PATH"] = $"{scenario.Folder}:{Environment.GetEnvironmentVariable("PATH")}";
        var conda = scenario.Write("micromamba", "#!/bin/sh\nexit 1\n");
        File.SetUnixFileMode(conda, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        Assert.Mentions((await scenario.Run("install-torch")).Errors, "micromamba failed", "--with pip");
    }

    [Fact]
    [Trait("processes", "own")]
    public async Task A_server_needs_no_inotify_and_a_kill_names_the_limit_of_memory()
    {
        await using var scenario = new Scenario();
        var command = scenario.Divco("run", scenario.Write("sweep.yaml", Specs.Tiny(steps: 100_000, workers: 1)));
        await command.WaitForLine("trains on");
        var server = scenario.Processes.Servers().Single();
        Assert.DoesNotContain(new DirectoryInfo($"/proc/{server}/fd").GetFiles(), file =>
            file.LinkTarget == "anon_inode:inotify"
        );
        Signals.Send(server, Signal.Kill);
        Assert.Mentions(await command.WaitForLine("code 137"), "memory", "MiB");
    }
}
