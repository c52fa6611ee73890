using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests;

/// <summary>Tests the trials, devices, shards and memory that divco expects of a sweep before it starts.</summary>
public sealed class BeforeTrainingTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Sweep => Path.Combine(_folder, "sweep.yaml");

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData(
        "tau: {values: [0.5, 1]}, lambda_contra: {values: [0.3, 1]}",
        "over lambda_contra, tau, 4 combinations, so 4 trials, 1 worker each"
    )]
    [InlineData("tau: {values: [0.5]}", "over tau, 1 combination, so 1 trial, 1 worker each")]
    [InlineData("tau: {distribution: uniform, min: 0.1, max: 1}", "over tau, at most 12 trials, 1 worker each")]
    public async Task Validate_says_how_many_trials_come_of_the_space(string parameters, string expected)
    {
        Write(parameters);
        var call = await Divco.RunAsync("validate", Sweep);
        Assert.Equal(0, call.Code);
        Assert.EndsWith($"{expected}, and up to 2 if devices are free", call.LastLine, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Validate_shows_the_memory_of_the_largest_trial()
    {
        const string Huge = "batch_size: 8192, shards: {data: 1}, negatives: 100, contrast_every: 1";
        var ofSmall = await ReadGpuBytes("4");
        var ofBoth = await ReadGpuBytes("1024, 4");
        var ofLarge = await ReadGpuBytes("1024");
        Assert.Equal(ofLarge, ofBoth);
        Assert.True(ofSmall < ofLarge);

        async Task<long> ReadGpuBytes(string widths)
        {
            Write($"model.width: {{values: [{widths}]}}", trial: Huge);
            var call = await Divco.RunAsync("validate", Sweep, "--output", "json");
            return (long)JsonNode.Parse(call.LastLine)!["least_memory_bytes"]!["gpu"]!;
        }
    }

    [Theory]
    [InlineData(2, 2)]
    [InlineData(16, 3)]
    public void A_sweep_of_few_combinations_takes_no_more_devices_than_it_has_trials(int machine, int expected)
    {
        var spec = new SweepSpec
        {
            Parameters =
            {
                ["tau"] = new ParameterSpec
                {
                    Values = { Value.ForNumber(0.1), Value.ForNumber(0.5), Value.ForNumber(1) },
                },
            },
        };
        Assert.Equal(expected, DeviceAssignment.CountUsable(ResolvedSpec.Of(spec).Complete, machine));
    }

    [Fact]
    public void A_trial_gets_a_device_for_each_shard_unless_its_workers_are_set()
    {
        var spec = new SweepSpec { Trial = new() { BatchSize = 64 } };
        var open = DeviceAssignment.Complete(ResolvedSpec.Of(spec));
        Assert.Equal(2, DeviceAssignment.CountUsable(open, devices: 2));
        Assert.Null(DeviceAssignment.ExplainIdle(open, [DeviceChoice.Cpu(4)]));
        Assert.Mentions(DeviceAssignment.ExplainIdle(open, [DeviceChoice.Cpu(8)]), "4", "8", "trial.shards.data: 8");

        spec.Resources = new() { Workers = WorkerCount.Exactly(1) };
        Assert.Equal(1, DeviceAssignment.CountUsable(DeviceAssignment.Complete(ResolvedSpec.Of(spec)), devices: 8));
        Assert.Null(
            DeviceAssignment.ExplainIdle(DeviceAssignment.Complete(ResolvedSpec.Of(spec)), [DeviceChoice.Cuda([0, 1])])
        );
    }

    [Theory]
    [InlineData(null, 2)]
    [InlineData(1, 1)]
    [InlineData(1, 1, false)]
    [InlineData(3, 2)]
    [InlineData(4, 4)]
    [InlineData(64, 4)]
    public async Task Only_the_shards_of_init_fit_the_machine(int? devices, int shards, bool hasGpus = true)
    {
        var photos = Photos.Write(_folder.Path);
        var usual = await ImageProposal.CreateAsync(
            photos,
            hasGpus,
            new("class_conditional", new()),
            TestContext.Current.CancellationToken
        );
        var proposal = devices is { } count ? usual.SpreadOver(count) : usual;
        var trial = SweepFile.Parse("photos.yaml", proposal.Write(photos)).Spec.Trial;
        Assert.Equal(shards, trial.Shards.Data);
        Assert.Equal(devices > 1, trial.Steps > usual.Size.Steps);
    }

    private void Write(string parameters, string trial = "batch_size: 32") =>
        File.WriteAllText(
            Sweep,
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: before}
            spec:
              method: random
              parameters: { {{parameters}} }
              limits: {max_trials: 12, max_concurrent: 1000}
              trial: {dataset: {name: modes}, {{trial}} }

            """
        );
}
