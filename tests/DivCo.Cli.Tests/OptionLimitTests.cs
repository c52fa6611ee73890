using System.CommandLine;
using System.ComponentModel.DataAnnotations;
using System.Globalization;
using System.Numerics;
using System.Reflection;
using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Verification;
using DivCo.Cluster.Options;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Gan;

namespace DivCo.Cli.Tests;

/// <summary>Every numeric option and server setting at its largest value. A new one needs a limit, and a case here.</summary>
public sealed class OptionLimitTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public static TheoryData<string> NumericOptions => [.. FindOptions().Keys];

    public static TheoryData<string> NumericSettings =>
        [.. Setting.All.Where(setting => IsNumeric(setting.Property.PropertyType)).Select(setting => setting.Key)];

    public void Dispose() => _folder.Dispose();

    [Theory]
    [MemberData(nameof(NumericOptions))]
    [Trait("speed", "slow")]
    public async Task An_option_works_with_its_largest_value_and_refuses_a_larger_one(string name)
    {
        var (largest, use) = CaseOf(name);
        var (command, option) = FindOptions()[name];
        Assert.DoesNotContain(Errors(largest), error => error.Contains(option.Name, StringComparison.Ordinal));
        Assert.All((string[])[$"{largest + 1}", "NaN"], value =>
            Assert.Contains(Errors(value), error =>
                error.StartsWith($"{option.Name} {value}:", StringComparison.Ordinal)
            )
        );
        await use(largest);

        IEnumerable<string> Errors(object value) =>
            command.Parse([option.Name, $"{value}"]).Errors.Select(error => error.Message);
    }

    [Theory]
    [MemberData(nameof(NumericSettings))]
    public void A_server_setting_takes_its_largest_value_and_refuses_a_larger_one(string key)
    {
        var property = Setting.All.Single(setting => setting.Key == key).Property;
        var largest = Convert.ToDouble(
            property.GetCustomAttribute<RangeAttribute>()?.Maximum
                ?? throw new InvalidOperationException($"{key} has no limit"),
            CultureInfo.InvariantCulture
        );
        Assert.Single(Configure(largest + 1).Errors);
        var configuration = Configure(largest);
        Assert.Empty(configuration.Errors);
        var settings = configuration.Settings;
        var isHarmless = key switch
        {
            "api_port" or "exchange_port" or "admin_port" or "silo_port" or "gateway_port" => largest
                == System.Net.IPEndPoint.MaxPort,
            "idle_minutes" => TimeSpan.FromMinutes(settings.IdleMinutes!.Value).TotalMilliseconds < int.MaxValue, // the longest wait of a timer
            "recovery_minutes" => TimeSpan.FromMinutes(settings.RecoveryMinutes) < TimeSpan.MaxValue,
            "stall_minutes" => TimeSpan.FromMinutes(settings.StallMinutes).TotalMilliseconds < int.MaxValue,
            "scratch_gigabytes" => settings.ScratchGigabytes * 1e9 < long.MaxValue,
            "upload_gigabytes" => $"{(long)(settings.UploadGigabytes * 1e9)}".Length <= 16, // the digits in the name of a part
            "parent_pid" or "stop_after_step" => (int?)property.GetValue(settings) == int.MaxValue, // they are only compared
            _ => throw new InvalidOperationException($"{key} has no case"),
        };
        Assert.True(isHarmless);

        ServerConfiguration Configure(double value) =>
            new(
                [new(key, $"{value}"), new("devices", "sim:1024"), new("sim_step", "600s")],
                new Dictionary<string, string?>()
            );
    }

    private static bool IsNumeric(Type type)
    {
        var plain = Nullable.GetUnderlyingType(type) ?? type.GetElementType() ?? type;
        return plain
            .GetInterfaces()
            .Any(one => one.IsGenericType && one.GetGenericTypeDefinition() == typeof(INumber<>));
    }

    private static Dictionary<string, (Command Command, Option Option)> FindOptions()
    {
        var root = CommandTree.Build(new Invocation(new Terminal(TextWriter.Null, TextWriter.Null, live: false)));
        return (
            from command in root.Subcommands.SelectMany(command => command.Subcommands.Prepend(command)).Prepend(root)
            from option in command.Options
            where IsNumeric(option.ValueType)
            select KeyValuePair.Create($"{command.Name} {option.Name}", (command, option))
        ).ToDictionary();
    }

    private static double Largest(string field) =>
        SweepFields.All.Single(one => one.Path == field).Rule switch
        {
            FieldRule.CountOrRange count => count.Max,
            var rule => ((FieldRule.Range)rule).Max,
        };

    /// <summary>The case of an option that sets a field of the sweep. FieldLimitTests tries the field.</summary>
    private static (decimal, Func<decimal, Task>) Field(string field) =>
        ((decimal)Largest(field), _ => Task.CompletedTask);

    private static (decimal, Func<decimal, Task>) Call(int largest, Action<int> use) =>
        (largest, _ => Task.Run(() => use(largest)));

    private static void PlanVerification(int workers, int processes, int steps) =>
        Assert.All(VerifyPlan.PlanRuns([workers], kill: true, processes, steps), run =>
            Assert.Equal((workers, steps), (run.Last.Devices.Sum(), run.Last.StopAfter))
        );

    /// <summary>The features of all images are one array, which is also read as bytes.</summary>
    private static void PlanEvaluation(int samples)
    {
        var modes = Tasks.Data.Modes.Create(32, 1, Images.Split.Test);
        var test = new Comparison(new(modes), isRandom: true);
        Assert.Equal(samples, EvaluationPlan.Create(test, samples, seed: 0).Chunks.Sum(chunk => chunk.Rows));
        Assert.InRange((long)samples * ChildFeatures.MostFeatures * sizeof(float), 1, int.MaxValue);
    }

    private (decimal Largest, Func<decimal, Task> Use) CaseOf(string option) =>
        option switch
        {
            "init --hours" => Call(1000, TrainingSizeTests.CheckLongest),
            "extend --trials" => Field("limits.max_trials"),
            "delete --keep-top" => Call(SweepLimits.MaxTrials, keep =>
                Assert.Empty(DeleteCommand.SelectAllButBest(new Sweep { Status = new() }, keep))
            ),
            "run --port" or "board --port" => Call(65_535, port => Assert.Equal(System.Net.IPEndPoint.MaxPort, port)),

            "run --processes" => Call(64, processes =>
                Assert.Equal(256, DeviceAssignment.Assign(DeviceChoice.Cpu(256), 256, processes).Sum(one => one.Count))
            ),
            "verify --workers" => Call(256, workers => PlanVerification(workers, 2, 6)),
            "verify --processes" => Call(64, processes => PlanVerification(256, processes, 6)),
            "verify --steps" => Call(1000, steps => PlanVerification(2, 2, steps)),
            "evaluate --samples" => Call(100_000, PlanEvaluation),
            "evaluate --seed" => (ulong.MaxValue, seed =>
                Run("evaluate", Checkpoint(), "--metrics", "mode_hits", "--samples", "100", "--seed", $"{seed}")
            ),
            "generate --seed" => (ulong.MaxValue, seed => Generate("--seed", $"{seed}", "--devices", "cpu:256")),
            "generate --truncation" => (1, factor => Generate("--truncation", $"{factor}")),
            "generate --count" => (1_000_000, GenerateUntilInterrupted),
            "certs --days" => (3650, days => Run("certs", "--to", _folder, "--days", $"{days}")),
            "token --days" => (3650, days =>
                Run("token", "me", "--file", Path.Combine(_folder, "tokens"), "--days", $"{days}")
            ),
            _ => throw new InvalidOperationException($"{option} has no case"),
        };

    private static async Task Run(params string[] args)
    {
        var call = await Divco.RunAsync(args);
        Assert.True(call.Code == 0, call.Error);
    }

    private string Checkpoint() =>
        new UntrainedCheckpoint
        {
            Model = new() { Width = 1, LatentDim = 1 },
        }.Write(Path.Combine(_folder, "model"));

    private Task Generate(params string[] options) =>
        Run(["generate", Checkpoint(), "--output-dir", Path.Combine(_folder, "out"), .. options]);

    /// <summary>The first images appear long before the last ones exist, and Ctrl-C leaves only complete files.</summary>
    private async Task GenerateUntilInterrupted(decimal count)
    {
        var folder = Directory.CreateDirectory(Path.Combine(_folder, "out")).FullName;
        using var interrupt = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        interrupt.CancelAfter(TimeSpan.FromMinutes(2));
        var first = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using var watcher = new FileSystemWatcher(folder, "0-disc-000100.png") { EnableRaisingEvents = true };
        watcher.Created += (_, _) => first.TrySetResult();
        var call = Divco.RunAsync(
            interrupt.Token,
            "generate",
            Checkpoint(),
            "--condition",
            "0",
            "--count",
            $"{count}",
            "--output-dir",
            folder
        );
        await Task.WhenAny(first.Task, call);
        await interrupt.CancelAsync();

        Assert.Equal((130, true), ((await call).Code, first.Task.IsCompleted));
        Assert.Equal(count, ImageWriter.ReadLatents(Path.Combine(folder, "latents.safetensors"), 1, (int)count).Length);
        Assert.All(Directory.GetFiles(folder, "*.png"), file =>
            Assert.Equal("IEND"u8.ToArray(), File.ReadAllBytes(file)[^8..^4])
        );
    }
}
