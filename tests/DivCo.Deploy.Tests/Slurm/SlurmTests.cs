using System.Globalization;
using System.Security.Cryptography;
using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Deploy.Tests.Rendering;

namespace DivCo.Deploy.Tests.Slurm;

/// <summary>Tests of <c>srun divco run</c> on a real Slurm. The trials write no regular checkpoints, so every step that isn't saved at the end is lost.</summary>
[Trait("speed", "release")]
[Collection(nameof(Installations))]
public sealed partial class SlurmTests : IAsyncLifetime
{
    private const int Never = 1_000_000;

    private readonly SlurmCluster _slurm = new();

    /// <summary>The Python that runs the loop of train.py. Null to train a built-in task.</summary>
    private string? _python;

    public async ValueTask InitializeAsync() => await _slurm.WaitUntilReady();

    public ValueTask DisposeAsync() => _slurm.DisposeAsync();

    [Fact]
    public async Task The_job_of_the_page_loses_no_step_at_two_time_limits_and_ends_with_the_hash_of_an_undisturbed_run()
    {
        const int Steps = 400;
        WriteSweep(Steps);
        Write("job.sh", Source.Read("docs/slurm.md").Split("```sh\n")[1].Split("```")[0]);
        const string Submit =
            "sbatch --parsable --output=job.out --export=ALL,SLURM_DISTRIBUTION=arbitrary,SLURM_HOSTFILE=nodes";

        // A slow network keeps a fast machine from finishing early. A fixed number of cores puts one worker on each node.
        await _slurm.AsRoot("tc qdisc add dev north root tbf rate 2mbit burst 16k latency 2s");
        await _slurm.AsUser("sed -i 's/divco run /&--devices cpu:1 /' job.sh");

        // 1. The limit comes as a surprise, so Slurm sends SIGTERM to all processes.
        Write("nodes", "north\nsouth\n");
        var first = await _slurm.AsUser($"{Submit} job.sh");
        await WaitForStepAfter(0, ReadOutput);
        await _slurm.AsUser($"scontrol update JobId={first} EndTime=now+1");
        await WaitForJob(first, "JobState=TIMEOUT");
        var saved = AssertSaved(ReadOutput());

        // 2. With the nodes swapped, divco ends before the limit, and the script requeues the job.
        Write("nodes", "south\nnorth\n");
        var second = await _slurm.AsUser($"{Submit} --time=1 job.sh");
        await WaitForStepAfter(saved, ReadOutput);
        await Deadline.Until(
            "exit code 75",
            () =>
                ReadOutput().Split($"job{second}-0 on south", 2)[^1].Contains("exit code 75", StringComparison.Ordinal),
            Deadline.Training,
            ReadOutput
        );
        await _slurm.AsRoot("tc qdisc del dev north root");
        AssertSaved(ReadOutput());

        // 3. The requeued job finishes. In jobs of one minute, a slow machine would spend most of its time on starting.
        await _slurm.AsRoot($"scontrol update JobId={second} TimeLimit=UNLIMITED");
        Assert.DoesNotContain("Restarts=0", await WaitForJob(second, "JobState=COMPLETED"), StringComparison.Ordinal);
        var output = ReadOutput();
        TestContext.Current.TestOutputHelper!.WriteLine(output);
        Assert.Mentions(output, $"job{first}-0 on north", $"job{second}-0 on south");
        Assert.Equal(ReadSteps(output).Order(), ReadSteps(output));

        await AssertExact(Steps);
        Assert.Empty(Directory.GetDirectories(_slurm.PathOf("results/.divco/jobs")));
        TestContext.Current.TestOutputHelper.WriteLine($"{ReadNewest("results")}");
    }

    [Fact]
    public async Task An_interactive_shell_is_one_task_even_under_nohup()
    {
        WriteSweep(2);
        Write(
            "typed",
            """
            divco run sweep.yaml --devices cpu:2 --results first && nohup divco run sweep.yaml --devices cpu:2 >log 2>&1; exit

            """
        );

        // tail keeps the terminal's input open.
        await _slurm.AsUser("tail -f typed | script -qec 'srun --ntasks=4 --pty bash' /dev/null");
        Assert.Mentions(File.ReadAllText(_slurm.PathOf("log")), "tiny-", "succeeded");
    }

    [Fact]
    public async Task A_job_keeps_out_strangers_and_a_second_job_and_saves_at_a_warning()
    {
        WriteSweep(Never);
        using var job = _slurm.StartAsUser("srun --nodes=2 divco run sweep.yaml --devices cpu:1 --port 7400");
        await WaitForStepAfter(0, () => job.Output.Text);

        var keys = $"results/.divco/jobs/{await _slurm.AsUser("ls results/.divco/jobs")}";
        var exchange = ReadReadyFile(0).GetProperty("exchange").GetString();
        var records = $"curl --silent --fail --insecure {exchange}/records/membership?key=divco";
        await _slurm.AsUser($"divco certs --to other && {records} --cert {keys}/silo.crt --key {keys}/silo.key");
        await _slurm.AsUser($"! {records} && ! {records} --cert other/silo.crt --key other/silo.key");
        await _slurm.AsRoot($"! setpriv --reuid daemon ls {keys}");

        // The API is on loopback, where it needs the user's key. All other ports reject a stranger's certificate.
        const string OnNorth = "nsenter --net=/run/netns/north";
        Assert.Equal("401", await _slurm.AsRoot($"{OnNorth} curl -so /dev/null -w %{{http_code}} 127.0.0.1:7400"));
        Assert.Mentions(
            await _slurm.AsUser(
                "srun --jobid=1 --overlap --nodes=1 --ntasks=1 --nodelist=north divco board --results results"
            ),
            ":7400/login?key="
        );
        var ports = await _slurm.AsRoot($"{OnNorth} ss -Hltnp | awk '/divco/ && !/127.0.0.1/ {{ print $4 }}'");
        foreach (var port in ports.Split('\n', StringSplitOptions.RemoveEmptyEntries))
        {
            var before = CountRejections();
            await _slurm.AsUser(
                $"! curl --silent --insecure --cert other/silo.crt --key other/silo.key https://{port}"
            );
            await Deadline.Until($"{port} to reject the stranger", () => CountRejections() > before);
        }

        using var second = _slurm.StartAsUser("srun --nodes=2 divco run sweep.yaml --devices cpu:1");
        Assert.True(await second.WaitForExit(Deadline.Training) == 2, $"{second}");
        Assert.Mentions(second.Errors.Text, "tiny", "running");

        await WaitForStepAfter(ReadLastStep(), () => job.Output.Text);
        await _slurm.AsUser("scancel --signal=USR1 1");
        Assert.True(await job.WaitForExit(Deadline.Training) == 75, $"{job}");
        AssertSaved(job.Output.Text);

        int CountRejections() =>
            File.ReadLines(_slurm.PathOf("results/.divco/logs/job1-0.log"))
                .Count(line => line.Contains("not issued by the cluster's authority", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Training_survives_crashed_servers_and_a_lost_task_and_ends_when_too_few_devices_are_left()
    {
        WriteSweep(Never);
        using var job = _slurm.StartAsUser("srun --nodes=2 --ntasks=3 divco run sweep.yaml --devices cpu:1");
        await WaitForStepAfter(0, () => job.Output.Text);
        foreach (var rank in (int[])[0, 1])
        {
            var crashed = ReadServer(rank);
            await _slurm.AsUser($"kill -KILL {crashed}");
            await Deadline.Until(
                $"server {rank} to restart",
                () => ReadServer(rank) is { } now && now != crashed,
                instead: job.ToString
            );
            await WaitForStepAfter(ReadLastStep() + 10, () => job.Output.Text);
        }

        await EndTask(1);
        await job.WaitForLine("task 1 on");
        await WaitForStepAfter(ReadLastStep() + 10, () => job.Output.Text);

        await EndTask(2);
        Assert.True(await job.WaitForExit(Deadline.Training) == 75, $"{job}");
        await AssertExact(AssertSaved(job.Output.Text));
    }

    [Fact]
    public async Task A_loop_in_Python_trains_on_two_nodes_survives_a_killed_child_and_saves_at_a_signal()
    {
        TestPython.Require("torch");
        Write(
            "train.py",
            """
            import divco, torch
            from torch import nn

            def main():
                net = nn.Sequential(nn.Conv2d(1, 4, 3, padding=1), nn.Dropout(0.2), nn.Conv2d(4, 1, 1))
                optimizer = torch.optim.Adam(net.parameters())

                def train_step(batch):
                    loss = (net(batch["image"] + torch.randn_like(batch["image"])) - batch["image"]).square().mean()
                    loss.backward()
                    optimizer.step()
                    optimizer.zero_grad()
                    return loss

                return divco.Loop(train_step, [{"image": image} for image in torch.rand(64, 1, 32, 32)])
            """
        );

        _python = $"/mnt/python/bin/{Path.GetFileName(TestPython.Program)}";
        WriteSweep(Never);

        using var job = _slurm.StartAsUser(
            $"DIVCO_PYTHON={_python} srun --nodes=2 divco run sweep.yaml --devices cpu:1"
        );
        await WaitForStepAfter(0, () => job.Output.Text);
        var forkServer = $"$(pgrep --parent $(ps -o ppid= {ReadServer(1)}) --exact divco-forks)";
        await _slurm.AsUser($"kill -KILL $(ps -o pid= --ppid {forkServer})");
        var killedAt = ReadLastStep();
        await WaitForStepAfter(killedAt + 200, () => job.Output.Text);

        await _slurm.AsUser("scancel --signal=USR1 1");
        Assert.True(await job.WaitForExit(Deadline.Training) == 75, $"{job}");
        Assert.Mentions(job.Output.Text, "on north", "on south");
        Assert.DoesNotContain("_child", await _slurm.AsRoot("ps -eo args"), StringComparison.Ordinal);
        await AssertExact(AssertSaved(job.Output.Text));
    }

    [Fact]
    public async Task A_script_that_copies_its_data_and_writes_a_log_is_requeued_twice_and_keeps_its_hash()
    {
        TestPython.Require("torch");
        Write("train.py", Source.Read("tests/DivCo.Deploy.Tests/Slurm/requeued.py"));
        var python = $"PYTHONPATH=/mnt/programs/python /mnt/python/bin/{Path.GetFileName(TestPython.Program)}";
        Write(
            "job.sh",
            $"""
            #!/bin/bash
            #SBATCH --nodes=1 --requeue --open-mode=append --output=job.out
            rm -rf scratch-*
            cp -r data scratch-$SLURM_RESTART_COUNT
            {python} train.py $PWD/scratch-$SLURM_RESTART_COUNT results
            """
        );
        await _slurm.AsUser("mkdir data logs && touch slow && for i in $(seq 100); do echo $i >data/$i.txt; done");

        var job = await _slurm.AsUser("sbatch --parsable job.sh");
        foreach (var starts in (int[])[1, 2])
        {
            await WaitForStepAfter(8 * starts, () => ReadStart(starts));
            await _slurm.AsUser($"scontrol requeue {job}");
            await WaitForJob(job, "JobState=PENDING");
        }

        await _slurm.AsUser("rm slow");
        Assert.Mentions(await WaitForJob(job, "JobState=COMPLETED"), "Restarts=2");
        TestContext.Current.TestOutputHelper!.WriteLine(ReadOutput());
        Assert.Single(Directory.GetDirectories(_slurm.PathOf("results"), "tiny*"));
        Assert.DoesNotContain("from the beginning", ReadStart(2) + ReadStart(3), StringComparison.Ordinal);
        Assert.Equal(3, File.ReadAllLines(_slurm.PathOf("logs/train.txt")).Length);

        var undisturbed = await _slurm.AsUser(
            $"env -u DOTNET_SYSTEM_IO_DISABLEFILELOCKING DIVCO_CPU_INSTRUCTIONS=avx2 {python} train.py $PWD/data undisturbed | tail -1"
        );
        Assert.StartsWith("weights ", undisturbed, StringComparison.Ordinal);
        Assert.Mentions(ReadStart(3), "compared", undisturbed);

        string ReadStart(int number) => ReadOutput().Split("the script starts").ElementAtOrDefault(number) ?? "";
    }

    [Fact]
    public async Task A_follower_saves_and_ends_when_its_leader_is_killed()
    {
        WriteSweep(Never);
        using var job = _slurm.StartAsUser("srun --nodes=2 divco run sweep.yaml --devices cpu:1");
        await WaitForStepAfter(0, () => job.Output.Text);
        var server = ReadServer(0);
        await _slurm.AsUser($"kill -KILL $(ps -o ppid= {server}) {server}");
        Assert.NotEqual(0, await job.WaitForExit(Deadline.Training));
        Assert.Mentions(job.Errors.Text, "task 1", "task 0 on north");
        await AssertExact(AssertSaved(job.Output.Text));
    }

    [Fact]
    public async Task A_job_that_cannot_start_says_why_once_and_ends()
    {
        WriteSweep(steps: -1);
        await AssertRefused("sweep.yaml", "trial.steps");
        WriteSweep(steps: 4);
        await AssertRefused("sweep.yaml --devices cpu:1 --set resources.workers=4", "resources.workers");
        await AssertRefused("sweep.yaml --processes 2", "--ntasks-per-node");

        // Only the second node lacks the network.
        using var job = _slurm.StartAsUser(
            "srun --nodes=2 sh -c 'DIVCO_INTERFACE=eth$SLURM_PROCID divco run sweep.yaml'"
        );
        Assert.Equal(2, await job.WaitForExit());
        Assert.Mentions(job.Errors.Text, "DIVCO_INTERFACE=eth1", "south", "eth0");
        Assert.Mentions(job.Errors.Text, "task 1 on south");

        async Task AssertRefused(string arguments, string reason)
        {
            using var refused = _slurm.StartAsUser($"srun --nodes=2 divco run {arguments}");
            Assert.True(await refused.WaitForExit() == 2, $"{refused}");
            Assert.Single(refused.Errors.Lines, line => line.Contains(reason, StringComparison.Ordinal));
        }
    }

    [Fact]
    public async Task Tasks_of_one_node_divide_its_cores_and_a_run_without_srun_uses_one_node()
    {
        WriteSweep(steps: 4);
        const string Command =
            "srun --nodes=2 --ntasks-per-node=2 --gpus-per-task=1 taskset --cpu-list 0 divco run sweep.yaml";

        // These GPUs have no driver. A job that has paid for GPUs trains on CPUs only on request.
        using var refused = _slurm.StartAsUser(Command);
        Assert.Equal(2, await refused.WaitForExit());
        Assert.Mentions(refused.Errors.Text, "NVIDIA", "--devices cpu");

        var output = await _slurm.AsUser($"{Command} --devices cpu");
        Assert.Mentions(output, "north with cpu:1", "north with cpu:0", "south with cpu:1", "south with cpu:0");

        await _slurm.AsUser("sbatch --nodes=2 --wait --output=job.out --wrap='divco run sweep.yaml --results alone'");
        Assert.Mentions(ReadOutput(), "2 nodes", "srun");
        Assert.Equal(ReadNewest("results"), ReadNewest("alone"));
    }

    private static List<int> ReadSteps(string output) =>
        [.. Step().Matches(output).Select(step => int.Parse(step.Groups[1].Value, CultureInfo.InvariantCulture))];

    /// <summary>Returns the highest step in the trial's metrics, or 0. The output only has two steps a minute.</summary>
    private int ReadLastStep()
    {
        try
        {
            var sweep = Directory.GetDirectories(_slurm.PathOf("results"), "tiny*").SingleOrDefault();
            var metrics = sweep is null ? "" : File.ReadAllText($"{sweep}/trials/0/metrics.jsonl");
            return ReportedStep()
                .Matches(metrics)
                .Select(step => int.Parse(step.Groups[1].Value, CultureInfo.InvariantCulture))
                .DefaultIfEmpty()
                .Max();
        }
        catch (IOException)
        {
            return 0;
        }
    }

    private Task WaitForStepAfter(int step, Func<string> output) =>
        Deadline.Until(
            $"a step after {step}",
            () => ReadSteps(output()).Count > 0 && ReadLastStep() > step,
            TimeSpan.FromMinutes(2),
            output
        );

    private void Write(string file, string text) => File.WriteAllText(_slurm.PathOf(file), text);

    private void WriteSweep(int steps) =>
        Write(
            "sweep.yaml",
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: tiny}
            spec:
              resources: {workers: 2}
              trial:
                {{(_python is null ? "dataset: {name: modes}" : "")}}
                {{(_python is null ? "model: {width: 4, latent_dim: 16, feature_dim: 16}" : "module: train.py:main")}}
                {{(_python is null ? "negatives: 2" : "")}}
                batch_size: 4
                steps: {{steps}}
                shards: {data: 4}
                checkpoint: {every: {{Never}} }
                report_every: 1
            """
        );

    private string ReadOutput() =>
        File.Exists(_slurm.PathOf("job.out")) ? File.ReadAllText(_slurm.PathOf("job.out")) : "";

    private Task<string> WaitForJob(string job, string fact) =>
        Deadline.Until(
            $"job {job} to have {fact}",
            async () =>
                await _slurm.AsUser($"scontrol show job {job}") is var facts
                && facts.Contains(fact, StringComparison.Ordinal)
                    ? facts
                    : null,
            Deadline.Training,
            ReadOutput,
            period: TimeSpan.FromSeconds(1)
        );

    /// <summary>Reads the file in which a server of the first job has noted its addresses.</summary>
    private JsonElement ReadReadyFile(int rank) =>
        JsonSerializer.Deserialize<JsonElement>(
            File.ReadAllText(
                Directory
                    .GetFiles(_slurm.PathOf("results/.divco/run"), $"job1-{rank}.json", SearchOption.AllDirectories)
                    .MaxBy(File.GetLastWriteTimeUtc)
                    ?? throw new FileNotFoundException($"server {rank} has no ready file")
            )
        );

    /// <summary>Returns the process id of a task's server. Null while the server starts.</summary>
    private int? ReadServer(int rank)
    {
        try
        {
            return ReadReadyFile(rank).GetProperty("pid").GetInt32();
        }
        catch (FileNotFoundException)
        {
            return null;
        }
    }

    private Task<string> EndTask(int rank) => _slurm.AsUser($"kill $(ps -o ppid= {ReadServer(rank)})");

    private (int Step, string Sha256) ReadNewest(string results)
    {
        var folder = Directory
            .GetDirectories(
                $"{Directory.GetDirectories(_slurm.PathOf(results), "tiny*").Single()}/trials/0/checkpoints",
                "step-*"
            )
            .Max(StringComparer.Ordinal)!;
        return (
            int.Parse(Path.GetFileName(folder).Split('-')[1], CultureInfo.InvariantCulture),
            Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes($"{folder}/weights.safetensors")))
        );
    }

    /// <summary>Checks that a checkpoint has all steps that a job has reported, and returns its step.</summary>
    private int AssertSaved(string output)
    {
        var saved = ReadNewest("results").Step;
        Assert.True(saved >= ReadLastStep(), $"saved step {saved}, after:\n{output}");
        return saved;
    }

    /// <summary>Compares the newest checkpoint with that of an undisturbed run on one device, without Slurm.</summary>
    private async Task AssertExact(int steps)
    {
        WriteSweep(steps);

        // A job uses AVX2, which all nodes have. Outside a job, divco run would use the best instructions of this processor.
        await _slurm.AsUser(
            $"env -u DOTNET_SYSTEM_IO_DISABLEFILELOCKING DIVCO_CPU_INSTRUCTIONS=avx2 DIVCO_PYTHON={_python} "
                + "divco run sweep.yaml --set resources.workers=1 --devices cpu:1 --id tiny --results undisturbed"
        );
        Assert.Equal(ReadNewest("undisturbed"), ReadNewest("results"));
    }

    [GeneratedRegex(@"^tiny(?:-\w+)?/0 step (\d+)/", RegexOptions.Multiline)]
    private static partial Regex Step();

    [GeneratedRegex(@"""step"": ?(\d+),")]
    private static partial Regex ReportedStep();
}
