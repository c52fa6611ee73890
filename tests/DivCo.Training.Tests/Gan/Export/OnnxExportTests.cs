using System.Runtime.InteropServices;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan;

/// <summary>Tests that the models from <c>python -m divco.onnx</c> generate the same images in ONNX Runtime as the trained model.</summary>
[Trait("speed", "long")]
public sealed class OnnxExportTests : IDisposable
{
    private const int Count = 5;
    private const string Convert = """runpy.run_module("divco.onnx", run_name="__main__")""";

    /// <summary>The start of every script. <c>check</c> compares a model's images with ours, and <c>size_for</c> tries another size.</summary>
    private static readonly string _prologue = $$"""
        import runpy, sys, numpy, onnxruntime
        sys.argv = ["divco.onnx", "."]
        latents = numpy.fromfile("latents.bin", "float32").reshape({{Count}}, -1)
        image = numpy.fromfile("image.bin", "float32").reshape(1, -1, *numpy.fromfile("size.bin", "float32").astype(int)).repeat({{Count}}, 0)
        labels = numpy.full({{Count}}, 2)

        def check(file, **inputs):
            found = onnxruntime.InferenceSession(file).run(["images"], inputs)[0]
            expected = numpy.fromfile("expected.bin", "float32")
            assert abs(expected).max() > 1e-3
            numpy.testing.assert_allclose(found.ravel(), expected, rtol=0, atol=min(1e-4, 1e-3 * abs(expected).max()))

        def size_for(file, height, width):
            session = onnxruntime.InferenceSession(file)
            shape = lambda axes: [{"batch": 1, "height": height, "width": width}.get(axis, axis) for axis in axes]
            return session.run(None, {each.name: numpy.ones(shape(each.shape), "float32") for each in session.get_inputs()})[0].shape[2:]
        """;

    private readonly TemporaryFolder _export = new();

    public OnnxExportTests() => TestPython.Require("torch", "onnx", "onnxscript", "onnxruntime", "safetensors");

    public void Dispose() => _export.Dispose();

    [Theory]
    [InlineData(Norm.Batch)]
    [InlineData(Norm.Instance)]
    [InlineData(Norm.None)]
    public void Models_of_classes_generate_the_same_images_from_the_average_of_the_weights(Norm norm)
    {
        var config = TestTrials.Config(norm: norm);
        Export(config with { Optimizer = config.Optimizer with { EmaDecay = 0.3 } }, TestTrials.Modes);
        Run(Convert, """check("generator.onnx", latents=latents, labels=labels)""", ModelCardCode());
    }

    [Theory]
    [InlineData(3, 4, "image=image, latents=latents")]
    [InlineData(1, 0, "image=image")]
    public void Paired_models_generate_the_same_images_and_take_other_sizes(int channels, int latents, string inputs)
    {
        var config = PairedTrials
            .Config()
            .With(NetworkArchitecture.Pix2Pix)
            .With(PairedEncoder.Generator)
            .With(Terms.None);
        Export(
            config with
            {
                Model = config.Model with { Channels = channels, LatentDim = latents },
            },
            new WavePairs(channels, channels)
        );
        Run(
            Convert,
            $"""check("generator.onnx", {inputs})""",
            """assert size_for("generator.onnx", 32, 128) == (32, 128)""",
            ModelCardCode()
        );
    }

    [Theory]
    [InlineData("a_to_b.onnx", 0)]
    [InlineData("b_to_a.onnx", 1)]
    public void Unpaired_models_generate_the_same_images_and_take_other_sizes(string file, int domain)
    {
        Export(UnpairedTrials.Config(), UnpairedTrials.Waves, condition: domain * UnpairedTrials.Waves.CountA);
        Run(
            Convert,
            $"""check("{file}", image=image, latents=latents)""",
            $"""assert size_for("{file}", 8, 52) == (8, 52)""",
            ModelCardCode()
        );
    }

    [Theory]
    [InlineData("classes", 21, 38)]
    [InlineData("projection", 21, 38)]
    [InlineData("modulated", 45, 26)]
    [InlineData("BicycleGAN", 45, 26)]
    [InlineData("domains", 20, 36)]
    public void Rectangles_with_other_channels_are_the_same_in_PyTorch_and_in_ONNX(string trial, int height, int width)
    {
        var (config, data) = ShapedTrials.Create(trial, new(height, width));
        Export(config, data);
        var (file, inputs) = trial switch
        {
            "classes" or "projection" => ("generator.onnx", "latents=latents, labels=labels"),
            "BicycleGAN" or "modulated" => ("generator.onnx", "image=image, latents=latents"),
            _ => ("a_to_b.onnx", "image=image, latents=latents"),
        };
        Run(
            "import torch",
            $"""found = runpy.run_path("generator.py")["load"](".")(*map(torch.tensor, dict({inputs}).values())).detach()""",
            """expected = numpy.fromfile("expected.bin", "float32")""",
            "numpy.testing.assert_allclose(found.ravel(), expected, rtol=0, atol=min(1e-5, 1e-3 * abs(expected).max()))",
            Convert,
            $"""check("{file}", {inputs})""",
            trial is "classes" or "projection" ? "" : $"""assert size_for("{file}", 36, 100) == (36, 100)""",
            ModelCardCode()
        );
    }

    /// <summary>Trains a few steps and exports the checkpoint. Also writes inputs, and the images that our model generates from them.</summary>
    private void Export(TrainingConfig config, Dataset dataset, int condition = 2)
    {
        using var folder = new TrainingFolder { Data = dataset };
        folder.Run(config with { Steps = 2 }, workers: 1);
        var snapshot = folder.Checkpoints.Load(folder.Written[^1].Path, TrainingFolder.TrialHash);
        var manifest = folder.Written[^1].Manifest;
        PyTorchExport.Write(config, snapshot, _export, manifest.ClassNames);
        using var model = new TrainedModel(config, dataset, snapshot, "here", ComputeDevice.Cpu);
        var generator = new ImageGenerator(model, seed: 5);
        var latents = generator.RandomLatents(condition, Count);
        Write("latents.bin", latents);
        Write("image.bin", generator.ConditionImage(condition) ?? new float[dataset.ImageLength]);
        Write("size.bin", [dataset.ImageSize.Height, dataset.ImageSize.Width]);
        Write("expected.bin", generator.Generate(condition, Count, latents));

        void Write(string file, float[] values) =>
            File.WriteAllBytes(_export.File(file), MemoryMarshal.AsBytes(values.AsSpan()));
    }

    private string ModelCardCode() => File.ReadAllText(_export.File("README.md")).Split("```python")[2].Split("```")[0];

    private void Run(params string[] statements) =>
        TestPython.Run(_export, string.Join('\n', [_prologue, .. statements]));
}
