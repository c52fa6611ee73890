using System.CommandLine;
using System.Diagnostics;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Engine.Inputs;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Bench;

/// <summary><c>divco-bench images</c>: measures the first pass over a folder of photos, the feed from its pack, and a repeated <c>validate</c>.</summary>
internal static class ImagesBench
{
    public static readonly Option<int> Photos = Arguments.Count(
        "--photos",
        "Number of JPEGs of 512 x 384",
        10_000_000,
        20_000
    );
    public static readonly Option<int> Size = Arguments.Count(
        "--size",
        "Size that the photos are resized to",
        1024,
        256
    );
    public static readonly Option<int> Files = Arguments.Count(
        "--files",
        "Number of tiny PNGs to validate",
        10_000_000,
        200_000
    );
    public static readonly Option<string> Python = new("--python")
    {
        Description = "Python with PyTorch and torchvision",
        DefaultValueFactory = _ => "python3",
    };

    private const int Batch = 32;

    /// <summary>The references are slow, so they are timed on a part of the photos.</summary>
    private const int MaxForReferences = 3200;

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var report = new BenchReport("images");
        var cores = Environment.ProcessorCount;
        var photos = arguments.GetValue(Photos);
        var size = arguments.GetValue(Size);
        var files = arguments.GetValue(Files);
        using var folder = new BenchFolder();
        var cache = $"{folder.Path}/cache";
        var part = Math.Min(photos, MaxForReferences);
        using var python = BenchProcess.Start(
            "the Python references",
            arguments.GetValue(Python)!,
            [Path.Combine(AppContext.BaseDirectory, "images.py")],
            new Dictionary<string, string> { [CacheFolder.Variable] = cache, ["OMP_NUM_THREADS"] = "1" }
        );

        var request = new DatasetRequest("image-folder", Split.Train, size, Channels: 3, DataRoot: null)
        {
            Path = $"{folder.Path}/photos",
            Crop = true,
            Flip = true,
            Cache = cache,
        };
        await Call("make", request.Path, photos, 10, 512, 384, "jpg");
        var packing = Time(() => DatasetCatalog.Open(request));
        var pillow = await Call("first_pass", request.Path, size, part, cores);
        var images = (LabelledImages)DatasetCatalog.Open(request);
        var feeding = Time(() => Feed(images, cores));
        var loader = await Call("feed", request.Path, size, part, cores);

        await Call("make", $"{folder.Path}/tiny", files, 1000, 16, 16, "png");
        var sweep = $"{folder.Path}/tiny.yaml";
        await File.WriteAllTextAsync(
            sweep,
            "{apiVersion: divco/v1, kind: Sweep, metadata: {name: tiny}, spec: {trial: {dataset: {name: image-folder, path: tiny}}}}",
            cancel
        );
        object[] validate = ["run", Path.Combine(AppContext.BaseDirectory, "divco"), "validate", sweep];
        var first = await Call(validate);
        var second = await Call(validate);
        report.Write(
            terminal,
            new JsonObject
            {
                ["first_pass"] = Compare(packing.ToRates(photos), "pillow", pillow.ToRates(part)),
                ["feed"] = Compare(feeding.ToRates(photos), "data_loader", loader.ToRates(part)),
                ["validate"] = new JsonObject
                {
                    ["files"] = files,
                    ["first_processor_seconds"] = Spread.Rounded(first.Processor),
                    ["second_processor_seconds"] = Spread.Rounded(second.Processor),
                },
            }
        );
        return ExitCode.Ok;

        async Task<Times> Call(params object[] call)
        {
            await python.SendAsync(JsonSerializer.Serialize(call), cancel);
            return (await python.ReceiveAsync(cancel)).Deserialize<Times>(JsonSerializerOptions.Web)!;
        }
    }

    /// <summary>Reads every image once into batches of floats, in the order and with the mirroring of a training.</summary>
    private static void Feed(LabelledImages images, int threads)
    {
        var order = ShardedSampler.Order(seed: 1, epoch: 0, images.Count);
        var augmentations = new AugmentationStream(1);
        Parallel.For(0, threads, thread =>
        {
            var batch = new float[Batch * images.ImageLength];
            for (var i = thread; i < order.Length; i += threads)
            {
                var image = batch.AsSpan(i / threads % Batch * images.ImageLength, images.ImageLength);
                images.CopyImage(order[i], augmentations.Draw(step: 0, i), image);
            }
        });
    }

    private static Times Time(Action work)
    {
        var clock = Stopwatch.StartNew();
        var used = Environment.CpuUsage.TotalTime;
        work();
        return new Times(clock.Elapsed.TotalSeconds, (Environment.CpuUsage.TotalTime - used).TotalSeconds);
    }

    private static JsonObject Compare(Times ours, string name, Times reference) =>
        new()
        {
            ["images_per_second"] = ours.ToJson(),
            [name] = reference.ToJson(),
            ["ratio"] = new Times(ours.Seconds / reference.Seconds, ours.Processor / reference.Processor).ToJson(),
        };

    /// <summary>A figure for wall time and for processor time.</summary>
    private sealed record Times(double Seconds, double Processor)
    {
        public Times ToRates(int images) => new(images / Seconds, images / Processor);

        public JsonObject ToJson() =>
            new() { ["wall"] = Spread.Rounded(Seconds), ["processor"] = Spread.Rounded(Processor) };
    }
}
