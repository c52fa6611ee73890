using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests;

/// <summary>The devices that a run takes for a step's shards and threads, and its advice on the others.</summary>
public sealed class ShardsAndThreadsTests
{
    [Theory]
    [InlineData("batch_size=64", "cpu:32", "1 of 32", "one thread", "trial.threads: 32", "trial.shards.data: 32,")]
    [InlineData("batch_size=6", "cuda:0,1,2,3", "1 of 4", "set trial.shards.data: 3,")]
    [InlineData("batch_size=7", "cuda:0,1,2,3", "trial.shards.data: 4", "multiple of 4")]
    [InlineData("parameters.batch_size=[6,8] limits.max_concurrent=1", "cuda:0,1,2,3", "max_concurrent", "data: 2,")]
    [InlineData("threads=2", "cpu:8", "2 of 8", "trial.threads: 8", "trial.shards.data: 4,")]
    [InlineData("shards.data=4 resources.workers=4", "cpu:6 cpu:6 cpu:6", "4 of 18", "trial.threads: 3,")]
    public void Idle_devices_get_values_that_fit(string fields, string servers, params string[] words) =>
        Assert.Mentions(DeviceAssignment.ExplainIdle(Complete(fields), Parse(servers)), words);

    [Theory]
    [InlineData("threads=2", "cpu:2")]
    [InlineData("threads=2 shards.data=2", "cpu:5")]
    [InlineData("parameters.seed=[1,2]", "cpu:2")]
    public void Busy_devices_get_no_advice(string fields, string servers) =>
        Assert.Null(DeviceAssignment.ExplainIdle(Complete(fields), Parse(servers)));

    [Theory]
    [InlineData("batch_size=64 resources.workers=3", "trial.shards.data: 4,")]
    [InlineData("batch_size=2 resources.workers=3", "trial.shards.data: 3", "multiple of 3")]
    public void Workers_without_shards_get_the_fix(string fields, params string[] words)
    {
        var violations = SweepSpecRules.Check(ResolvedSpec.Of(Complete(fields)));
        Assert.Mentions(violations.Single(one => one.Field == "resources.workers").Description, words);
    }

    [Theory]
    [InlineData("threads=4", "cpu:2 cpu:2", "trial.threads", "4", "2", "cpu:4")]
    [InlineData("parameters.threads=[1,2]", "cuda:0,1", "trial.threads", "GPUs", "--devices cpu")]
    public void Threads_need_the_cores_of_one_server(string fields, string servers, params string[] words) =>
        Assert.Mentions(DeviceAssignment.ExplainMissingCores(Complete(fields), Parse(servers)), words);

    [Theory]
    [InlineData("optimizer.lr=0.1", "optimizer.lr", "argument", "lr")]
    [InlineData("optimizers.G.max_grad_norm=1", "optimizers.G.max_grad_norm", "clip_grad_norm_")]
    [InlineData("optimizer.ema_decay=0.9", "optimizer.ema_decay", "AveragedModel")]
    [InlineData("parameters.lambda_contra=[0,1]", "lambda_contra", "argument", "lambda_contra")]
    [InlineData("on_collapse=stop", "on_collapse", "early_terminate")]
    [InlineData("precision=bf16", "precision", "autocast")]
    [InlineData("parameters.precision=[float32,bf16]", "precision", "autocast")]
    [InlineData("start_from=first/0", "start_from", "load_state_dict")]
    public void A_setting_of_the_built_in_tasks_is_refused_for_a_loop_with_its_fix(
        string field,
        params string[] words
    ) => Assert.Mentions($"{Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(Complete(field))))}", words);

    [Fact]
    public void Each_process_gets_whole_workers()
    {
        var spec = Complete("threads=2 shards.data=4 resources.workers=3");
        var servers = DeviceAssignment.Assign(
            DeviceChoice.Cpu(16),
            DeviceAssignment.CountUsable(spec, 16),
            processes: 2,
            threads: 2
        );
        Assert.Equal(Parse("cpu:4 cpu:4"), servers);
        RunCommand.CheckDevices(spec, servers, "the test");
        Assert.Throws<CommandException>(() => RunCommand.CheckDevices(spec, Parse("cpu:3 cpu:3"), "the test"));
    }

    [Fact]
    public void Only_several_threads_make_another_trial()
    {
        var usual = Complete("seed=1").Trial;
        Assert.Equal(usual, Complete("seed=1 threads=1").Trial);
        Assert.Contains(SettingChanges.List(Complete("seed=1"), Complete("seed=1 threads=2"), _ => true), one =>
            !one.KeepsTrials
        );
    }

    private static SweepDraft Draft(string fields) =>
        SweepDraft.Empty.Change(FieldChanges.Parse(["module=train.py:Step", .. fields.Split(' ')]));

    private static SweepSpec Complete(string fields) => DeviceAssignment.Complete(Draft(fields).Resolve().Resolved);

    private static DeviceChoice[] Parse(string servers) =>
        [.. servers.Split(' ').Select(text => DeviceChoice.Parse(text)!)];
}
