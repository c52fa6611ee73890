using System.Globalization;
using DivCo.Api.V1;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Evaluation.Metrics;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Paired;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Data.Folders;
using DivCo.Training.Tests.Gan.Unpaired;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Tests;

/// <summary>Every numeric field of a sweep file at its largest value. A new field needs a limit, and a place in one of the cases.</summary>
public sealed class FieldLimitTests
{
    /// <summary>For each case: the fields that get their largest values, the other fields of the trial, and what is done with the sweep.</summary>
    private static readonly Dictionary<string, (string Fields, string Trial, Action<SweepSpec> Use)> _cases = new()
    {
        ["weights of losses"] = (
            "trial.lambda_contra trial.lambda_ms trial.lambda_z trial.r1 trial.tau trial.radius trial.seed",
            "",
            Train
        ),
        ["optimizer"] = (
            "trial.optimizer.lr trial.optimizer.beta1 trial.optimizer.beta2 trial.optimizer.ema_decay trial.optimizer.weight_decay "
                + "trial.optimizer.epsilon trial.optimizer.max_grad_norm trial.optimizer.warmup trial.optimizer.final_factor",
            "optimizer.schedule=cosine",
            Train
        ),
        ["steps"] = (
            "trial.steps trial.report_every trial.checkpoint.every trial.checkpoint.keep_last trial.checkpoint.keep_best trial.discriminator_updates",
            "",
            TrainAndCountUpdates
        ),
        ["unpaired"] = (
            "trial.steps trial.content_updates trial.lambda_kl trial.lambda_l1",
            "task=unpaired dataset.name=sneakers-to-boots",
            TrainAndCountUpdates
        ),
        ["vectors"] = ("trial.model.latent_dim trial.model.feature_dim trial.contrast_every", "", Train),
        ["images"] = ("trial.model.image_size", "dataset.name=image-folder dataset.path=images", TrainOnWaves),
        ["channels"] = (
            "trial.model.channels trial.model.input_channels",
            "task=paired dataset.name=image-folder dataset.path=images",
            TrainOnWaves
        ),
        ["batch"] = ("trial.batch_size", "shards.data=1", Train),
        ["data shards"] = ("trial.shards.data resources.workers", "batch_size=1024", Train),
        ["threads"] = ("trial.threads", "", AddOnAllThreads),
        ["workspace"] = ("trial.cudnn_workspace_mib", $"module=train.py:Step@sha256:{new string('a', 64)}", spec =>
            Assert.Equal(1_000_000, TrainingConfig.Parse(spec.Trial).CudnnWorkspaceMib)
        ),
        ["epochs"] = ("trial.epochs", "loader.examples=3", spec =>
            Assert.Equal(Largest("trial.steps"), ResolvedSpec.Of(spec).Complete.Trial.Steps)
        ),
        ["rows of an epoch"] = (
            "trial.loader.examples trial.batch_size",
            $"module=train.py:Step@sha256:{new string('a', 64)} epochs=2",
            spec => Assert.Equal(2 * (int.MaxValue / 8192), ResolvedSpec.Of(spec).Complete.Trial.Steps)
        ),
        ["loader"] = ("trial.loader.batch_size", $"module=train.py:Step@sha256:{new string('a', 64)}", spec =>
            Assert.Equal(8192, ResolvedSpec.Of(spec).Complete.Trial.BatchSize)
        ),
        ["negatives"] = ("trial.negatives trial.shards.negatives", "model.norm=instance contrast_every=1", Train),
        ["width"] = (
            "trial.model.width trial.model.image_size trial.model.latent_dim",
            "dataset.name=image-folder dataset.path=images",
            CountWeights
        ),
        ["load size"] = (
            "trial.dataset.load_size trial.dataset.validation trial.dataset.split_version",
            "dataset.name=image-folder dataset.path=images",
            ReadImages
        ),
        ["evaluation"] = (
            "trial.steps trial.checkpoint.every trial.evaluation.every trial.evaluation.samples",
            "",
            GatherLargestPart
        ),
        ["search"] = (
            "seed limits.max_trials limits.max_concurrent limits.max_failed limits.max_hours limits.max_trial_hours limits.target limits.max_stagnation_trials resources.priority resources.dataloader_workers",
            "",
            MeasureLargestSweep
        ),
        ["early stopping"] = ("trial.steps early_terminate.eta", "", DecideStopping),
        ["patience"] = ("trial.steps early_terminate.patience early_terminate.min_delta", "checkpoint.every=1", spec =>
            Assert.Null(new Patience(spec.EarlyTerminate, spec.Goal[0]).FindEnd(Plateau.None))
        ),
    };

    /// <summary>Fields that must stay below <c>steps</c>, and have the same limit.</summary>
    private static readonly string[] _belowSteps = ["trial.optimizer.decay_from", "early_terminate.min_steps"];

    private static readonly string[] _expensive = ["images", "channels", "batch", "data shards", "negatives"];

    public static TheoryData<string> CheapCases => [.. _cases.Keys.Except(_expensive)];

    public static TheoryData<string> ExpensiveCases => [.. _expensive];

    [Fact]
    public void Every_numeric_field_has_a_limit_and_a_case()
    {
        var lists = TrialFields.All.Where(field => field.Rule is FieldRule.List).Select(field => $"trial.{field.Path}");
        var numeric = SweepFields
            .Paths.All.Except([.. lists, ClusterFields.Groups])
            .Where(path => SweepFields.Paths.Find(path)!.FieldType is not (FieldType.String or FieldType.Bool));
        var tried = _cases.Values.SelectMany(one => one.Fields.Split(' ')).Concat(_belowSteps).Distinct();
        Assert.Equal(numeric.Order(StringComparer.Ordinal), tried.Order(StringComparer.Ordinal));
        Assert.All(numeric.Except(["seed", "trial.seed", "trial.loader.examples"]), path =>
            Assert.InRange(Largest(path), 0, Largest("trial.steps"))
        );
    }

    [Theory]
    [Trait("speed", "long")]
    [MemberData(nameof(ExpensiveCases))]
    public void The_largest_sizes_work(string name) => The_largest_values_work(name);

    [Theory]
    [Trait("speed", "slow")]
    [MemberData(nameof(CheapCases))]
    public void The_largest_values_work(string name)
    {
        var (fields, trial, use) = _cases[name];
        var spec = Create(fields, trial);
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        use(spec);
    }

    [Fact]
    public void The_most_labels_work()
    {
        using var tree = new ImageTree()
            .Add("A/0.png", ImagePng.Draw(32, 32, 1, 8, (_, x, y) => ((32 * y) + x) % 256))
            .Add("B/0.png", ImagePng.Draw(32, 32, 1, 8, (_, _, _) => 255));
        var spec = Create("trial.model.input_channels", "task=paired dataset.name=image-folder dataset.path=images");
        spec.Trial.Dataset.InputLabelMap = Value.ForList([
            .. Enumerable.Range(0, 256).Select(label => Value.ForNumber(label)),
        ]);
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        var request = DatasetRequest.For(Parse(spec), Split.Train, null) with { Path = tree.Root, LoadSize = null };
        var pairs = (ImagePairs)DatasetCatalog.Open(request);
        var input = new float[pairs.InputLength];
        var target = new float[pairs.ImageLength];
        pairs.CopyPair(0, Augmentation.None, input, target);
        Assert.All(input.Chunk(32 * 32), channel => Assert.Equal(4, channel.Count(value => value == 1)));
        Assert.All(target, value => Assert.Equal(1, value));
    }

    [Fact]
    public void Steps_before_the_last_one_work()
    {
        var last = (int)Largest("trial.steps") - 1;
        Assert.All(_belowSteps, path => Assert.Equal(last + 1, Largest(path)));
        var spec = Create(
            "trial.steps early_terminate.eta",
            $"optimizer.schedule=linear optimizer.decay_from={last} checkpoint.every=1"
        );
        spec.EarlyTerminate.MinSteps = last;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        Assert.Equal(1, Parse(spec).Optimizer.Schedule.Factor(last));
        DecideStopping(spec);
    }

    [Fact]
    public void A_shard_that_no_array_can_hold_is_refused()
    {
        const string fields = "trial.batch_size trial.negatives trial.model.latent_dim";
        var refusal = Assert.Single(
            SweepSpecRules.Check(ResolvedSpec.Of(Create(fields, "shards.data=1 contrast_every=1")))
        );
        Assert.Mentions($"{refusal}", "trial.shards.data", $"{8192 * 1027}", "65536");
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(Create(fields, "shards.data=256 contrast_every=1"))));
    }

    /// <summary>These ranges have more values than an int can count.</summary>
    [Theory]
    [InlineData("int_uniform", ParameterPath.MaxExactInteger, 1)]
    [InlineData("uniform", 1e6, 1e-6)]
    [InlineData("uniform", 1e6, 1e6)]
    public void A_search_reaches_the_end_of_the_largest_range(string distribution, double max, double step)
    {
        var range = new ParameterSpec
        {
            Distribution = distribution,
            Min = 0,
            Max = max,
            Step = step,
        };
        Assert.Equal(1, new Dimension("x", range).ValueAt(1).NumberValue / max, tolerance: 1e-6);
    }

    [Fact]
    public void The_speed_is_right_after_the_most_samples_between_two_reports()
    {
        var batch = (int)Largest("trial.batch_size");
        var steps = (int)Largest("trial.report_every");
        var now = 0L;
        var metrics = new ReportedMetrics(batch, () => new Dictionary<string, double>(), () => now);
        for (var step = 0; step < steps; step++)
        {
            metrics.BeginStep();
            now += System.Diagnostics.Stopwatch.Frequency;
            metrics.EndStep(isRead: false);
        }

        Assert.Equal(batch, metrics.ReadLatest()[MetricNames.SamplesPerS], tolerance: 1e-6);
    }

    private static SpecField FindField(string path) =>
        path.Split('.', 2) is ["trial", var below]
            ? TrialFields.Get(below)
            : SweepFields.All.Single(field => field.Path == path);

    private static double Largest(string path) =>
        FindField(path).Rule switch
        {
            FieldRule.Range range => range.BelowMax ? Math.BitDecrement(range.Max) : range.Max,
            FieldRule.Size size => size.Max,
            FieldRule.CountOrRange count => count.Max,
            _ => throw new InvalidOperationException($"{path} has no limit"),
        };

    /// <summary>Returns a sweep of a tiny trial, with its defaults.</summary>
    private static SweepSpec Create(string largest, string trial)
    {
        var spec = new SweepSpec { Name = "limits", Trial = new TrialSpec() };
        var settings = trial.StartsWith("module=", StringComparison.Ordinal)
            ? trial
            : $"dataset.name=modes model.width=1 model.latent_dim=2 batch_size=2 negatives=2 {trial}";
        foreach (
            var setting in settings.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(one => one.Split('='))
        )
        {
            var isNumber = double.TryParse(setting[1], CultureInfo.InvariantCulture, out var number);
            Set($"trial.{setting[0]}", isNumber ? Value.ForNumber(number) : Value.ForString(setting[1]));
        }

        Array.ForEach(largest.Split(' '), path => Set(path, Value.ForNumber(Largest(path))));
        if (spec.Limits is not null)
        {
            spec.Parameters["tau"] = new ParameterSpec
            {
                Distribution = "uniform",
                Min = 1,
                Max = 2,
            };
        }

        return ResolvedSpec.Of(spec).Complete;

        void Set(string path, Value value)
        {
            var field = SweepFields.Paths.Find(path)!;
            SweepFields.Paths.Set(
                spec,
                path,
                field.FieldType == FieldType.UInt64 ? ulong.MaxValue : ParameterPath.Convert(field, value)!
            );
        }
    }

    private static TrainingConfig Parse(SweepSpec spec) => TrainingConfig.Parse(SweepDefaults.Resolve(spec, []));

    /// <summary>Trains one step, and saves a checkpoint with its picture and its metrics.</summary>
    private static void Train(SweepSpec spec)
    {
        var config = Parse(spec);
        Dataset data = config.Unpaired is null
            ? Modes.Create(config.Model.ImageSize, config.Model.Channels)
            : UnpairedTrials.Waves;
        Train(config, data);
    }

    private static void TrainOnWaves(SweepSpec spec) => Train(Parse(spec), ShapedTrials.CreateImages(Parse(spec)));

    private static void Train(TrainingConfig config, Dataset data)
    {
        using var folder = new TrainingFolder { Data = data };
        Assert.Equal(1, folder.Run(config with { Steps = 1 }, workers: 1).Step);
        Assert.All(Assert.Single(folder.Written).Metrics, metric =>
            Assert.True(double.IsFinite(metric.Value), metric.Key)
        );
    }

    private static void TrainAndCountUpdates(SweepSpec spec)
    {
        Train(spec);

        // Batches and updates are numbered with an int, which is also a counter of the random numbers.
        Assert.InRange((long)spec.Trial.Steps * TaskKinds.UpdatesPerStep(spec.Trial), 1, int.MaxValue);
    }

    /// <summary>Each network is either refused, or the length of its buffer is right. Nothing is allocated.</summary>
    /// <summary>oneDNN's threads spin while they wait for each other, so a whole step would take too long on few cores.</summary>
    private static void AddOnAllThreads(SweepSpec spec)
    {
        const int Count = 1 << 24;
        using var threads = CpuThreads.Use(Parse(spec).Threads);
        using var ones = TorchSharp.torch.ones(Count);
        using var sum = ones.sum();
        Assert.Equal(Count, ComputeDevice.Read<float>(sum)[0]);
    }

    private static void CountWeights(SweepSpec spec)
    {
        var model = Parse(spec).Model;
        Func<TensorLayout>[] networks =
        [
            () => new Tasks.Gan.Alternating.DcganGenerator(model, 1000).Parameters,
            () => new Tasks.Gan.Alternating.DcganDiscriminator(model, 1000).Parameters,
            () => new UNet(model).Parameters,
            () => new ResNetEncoder(model).Parameters,
            () => new Tasks.Gan.Unpaired.Generator(model).Parameters,
            () => new Tasks.Gan.Unpaired.ContentEncoder(model).Parameters,
            () => new Tasks.Gan.Unpaired.AttributeEncoder(model).Parameters,
        ];
        Assert.All(networks, create =>
        {
            try
            {
                var layout = create();
                Assert.InRange(layout.Tensors.Sum(tensor => tensor.Elements), 1, layout.Length);
            }
            catch (TrainingConfigException e)
            {
                Assert.Mentions(e.Message, "trial.model.width");
            }
        });
    }

    private static void ReadImages(SweepSpec spec)
    {
        using var tree = new ImageTree().Add("a/0.png", 1, 8, 8).Add("a/1.png", 2, 8, 8);
        var images = DatasetCatalog.Open(DatasetRequest.For(spec.Trial, Split.Train, null) with { Path = tree.Root });
        var image = new float[images.ImageLength];
        ((LabelledImages)images).CopyImage(0, image);
        Assert.Equal(spec.Trial.Dataset.LoadSize.NumberValue, images.Preparation!.LoadSize);
        Assert.All(image, value => Assert.InRange(value, -1, 1));
    }

    /// <summary>A worker sends its part of an evaluation, with the most features and pixels.</summary>
    private static void GatherLargestPart(SweepSpec spec)
    {
        var pixels = SampleBins.Dimensions(3 * 256 * 256, seed: 0).Length;
        var shape = new EvaluationShape(ChildFeatures.MostFeatures, pixels, true, true, true, true);
        var plan = EvaluationPlan.Create(
            Evaluation.Comparisons.For(TestTrials.Modes),
            spec.Trial.Evaluation.Samples,
            seed: 0
        );
        Assert.Equal(spec.Trial.Evaluation.Samples, plan.Chunks.Sum(chunk => chunk.Rows));
        var parts = EvaluationCall.Pack(
            EvaluationCall.CreateAll(plan, shape, _ => 0),
            call => call.Rows,
            ShardedEvaluation.ImagesPerMessage
        );
        var record = new byte[1 + parts.Max(part => part.Sum(call => call.Bytes(shape)))];
        var lengths = Ranks.Run(workers: 2, communicator =>
            communicator
                .GatherRecords(new Operation(0, 0), communicator.Rank == 0 ? record : [], rank =>
                    rank == 0 ? record.Length : 0
                )[0]
                .Length
        );
        Assert.Equal([record.Length, record.Length], lengths);
    }

    /// <summary>The most trials, each with all metrics, long texts and ten parameters, fit into one message.</summary>
    private static void MeasureLargestSweep(SweepSpec spec)
    {
        Assert.Equal(spec.Limits.MaxTrials, TrialCount.Maximum(spec));
        Assert.InRange(TimeSpan.FromHours(spec.Limits.MaxHours + spec.Limits.MaxTrialHours).TotalDays, 1, 10_000);
        var text = new string('x', 200);
        var metrics = KnownMetrics.All.ToDictionary(name => name, _ => 0.5);
        var trial = new Trial
        {
            Id = text,
            Reason = text,
            SearchReason = text,
            StoppingReason = text,
            Sample = text,
            Metrics = { metrics },
            Parameters = { ParameterPath.All.Take(10).ToDictionary(path => path, _ => Value.ForNumber(0.5)) },
            Checkpoint = new Checkpoint
            {
                TrialId = text,
                Path = text,
                WeightsSha256 = text,
                StateSha256 = text,
                Metrics = { metrics },
            },
        };
        Assert.InRange((long)trial.CalculateSize() * spec.Limits.MaxTrials, 1, SweepLimits.MaxBytes);
    }

    private static void DecideStopping(SweepSpec spec)
    {
        var alone = new Curve(0, spec.Trial.Steps, [(spec.Trial.Steps - 1, 1.0)]);
        var minSteps = Curves.GetMinSteps(spec.EarlyTerminate, spec.Trial.Steps);
        var curves = new Curves([alone], minSteps, spec.EarlyTerminate.Eta, CheckpointEvery: 1);
        Assert.All(StoppingRules.All, rule =>
            Assert.NotEqual(TrialAction.Stop, rule.Rule.Decide(curves, alone).Action)
        );
    }
}
