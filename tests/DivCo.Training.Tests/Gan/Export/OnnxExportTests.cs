using System.Runtime.InteropServices;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Gan;

/// <summary>Tests that the models from <c>python -m divco.onnx</c> generate the same images in ONNX Runtime as in PyTorch and in the trained model.</summary>
[Trait("speed", "long")]
public sealed class OnnxExportTests : IDisposable
{
    private const int Count = 5;
    private const string OfClasses = "latents=latents, labels=labels";
    private const string OfImages = "image=image, latents=latents";

    /// <summary>The start of each export's script. <c>check</c> compares a model's images with ours, and <c>size_for</c> tries another size.</summary>
    private static readonly string _prologue = $$"""
        import runpy, sys, numpy, onnxruntime, torch
        sys.argv = ["divco.onnx", "."]
        runpy.run_module("divco.onnx", run_name="__main__")

        def read_inputs(suffix=""):
            size = numpy.fromfile("size.bin", "float32").astype(int)
            image = numpy.fromfile(f"image{suffix}.bin", "float32").reshape(1, -1, *size).repeat({{Count}}, 0)
            return image, numpy.fromfile(f"latents{suffix}.bin", "float32").reshape({{Count}}, -1)

        image, latents = read_inputs()
        labels = numpy.full({{Count}}, 2)

        def compare(found, images, tolerance):
            expected = numpy.fromfile(images, "float32")
            assert abs(expected).max() > 1e-3
            numpy.testing.assert_allclose(found.ravel(), expected, rtol=0, atol=min(tolerance, 1e-3 * abs(expected).max()))

        def check(file, images="expected.bin", **inputs):
            compare(onnxruntime.InferenceSession(file).run(["images"], inputs)[0], images, 1e-4)

        def check_pytorch(**inputs):
            model = runpy.run_path("generator.py")["load"](".")
            compare(model(*map(torch.tensor, inputs.values())).detach(), "expected.bin", 1e-5)

        def size_for(file, height, width):
            session = onnxruntime.InferenceSession(file)
            shape = lambda axes: [{"batch": 1, "height": height, "width": width}.get(axis, axis) for axis in axes]
            return session.run(None, {each.name: numpy.ones(shape(each.shape), "float32") for each in session.get_inputs()})[0].shape[2:]
        """;

    private readonly TemporaryFolder _exports = new();

    public OnnxExportTests() => TestPython.Require("torch", "onnx", "onnxscript", "onnxruntime", "safetensors");

    public void Dispose() => _exports.Dispose();

    [Fact]
    public void Models_of_classes_generate_the_same_images_from_the_average_of_the_weights()
    {
        (string, Norm)[] trials = [("classes", Norm.Instance), ("classes", Norm.None), ("projection", Norm.Batch)];
        foreach (var (trial, norm) in trials)
        {
            var (config, data) = ShapedTrials.Create(trial, new(21, 38));
            config = config with
            {
                Model = config.Model with { Norm = norm },
                Optimizer = config.Optimizer with { EmaDecay = 0.3 },
            };
            Export(
                $"{trial}-{norm}",
                config,
                data,
                $"check_pytorch({OfClasses})",
                $"""check("generator.onnx", {OfClasses})"""
            );
        }

        RunScripts();
    }

    [Fact]
    public void Paired_models_generate_the_same_images_and_take_other_sizes()
    {
        const string OtherSize = """assert size_for("generator.onnx", 36, 100) == (36, 100)""";
        foreach (var trial in (string[])["modulated", "BicycleGAN"])
        {
            var (config, data) = ShapedTrials.Create(trial, new(45, 26));
            Export(
                trial,
                config,
                data,
                $"check_pytorch({OfImages})",
                $"""check("generator.onnx", {OfImages})""",
                OtherSize
            );
        }

        var pix2pix = PairedTrials.Config().With(NetworkArchitecture.Pix2Pix).With(Terms.None);
        pix2pix = pix2pix with { Model = pix2pix.Model with { LatentDim = 0 } };
        Export("without-latents", pix2pix, PairedTrials.Waves, """check("generator.onnx", image=image)""", OtherSize);
        RunScripts();
    }

    [Fact]
    public void Unpaired_models_generate_the_same_images_in_both_directions_and_take_other_sizes()
    {
        var (config, data) = ShapedTrials.Create("domains", new(20, 36));
        Export(
            "domains",
            config,
            data,
            $"check_pytorch({OfImages})",
            $"""check("a_to_b.onnx", {OfImages})""",
            """assert size_for("a_to_b.onnx", 36, 100) == (36, 100)""",
            """image, latents = read_inputs("-b")""",
            $"""check("b_to_a.onnx", "expected-b.bin", {OfImages})""",
            """assert size_for("b_to_a.onnx", 8, 52) == (8, 52)"""
        );
        RunScripts();
    }

    /// <summary>
    /// Trains a few steps and exports the checkpoint. Also writes inputs, the images that our model generates from them, and a script that converts
    /// the export, makes the checks, and runs the model card's code.
    /// </summary>
    private void Export(string name, TrainingConfig config, Dataset dataset, params string[] checks)
    {
        using var folder = new TrainingFolder { Data = dataset, IsMeasured = false };
        folder.Run(config with { Steps = 2 }, workers: 1);
        var snapshot = folder.Checkpoints.Load(folder.Written[^1].Path, TrainingFolder.TrialHash);
        var export = Directory.CreateDirectory(_exports.File(name)).FullName;
        PyTorchExport.Write(config, snapshot, export, folder.Written[^1].Manifest.ClassNames);

        using var model = new TrainedModel(config, dataset, snapshot, "here", ComputeDevice.Cpu);
        var generator = new ImageGenerator(model, seed: 5);
        Write("size.bin", [dataset.ImageSize.Height, dataset.ImageSize.Width]);
        WriteExample(condition: 2, suffix: "");
        if (dataset is ImageDomains domains)
        {
            WriteExample(domains.CountA, suffix: "-b");
        }

        var card = File.ReadAllText(Path.Combine(export, "README.md")).Split("```python")[2].Split("```")[0];
        File.WriteAllLines(Path.Combine(export, "check.py"), [_prologue, .. checks, card]);

        void WriteExample(int condition, string suffix)
        {
            var latents = generator.RandomLatents(condition, Count);
            Write($"latents{suffix}.bin", latents);
            Write($"image{suffix}.bin", generator.ConditionImage(condition) ?? new float[dataset.ImageLength]);
            Write($"expected{suffix}.bin", generator.Generate(condition, Count, latents));
        }

        void Write(string file, float[] values) =>
            File.WriteAllBytes(Path.Combine(export, file), MemoryMarshal.AsBytes(values.AsSpan()));
    }

    /// <summary>Runs the scripts of all exports in one process, because importing the converter takes longer than a small conversion.</summary>
    private void RunScripts() =>
        TestPython.Run(
            _exports,
            """
            import os, pathlib, runpy
            scripts = sorted(pathlib.Path.cwd().glob("*/check.py"))
            assert scripts
            for script in scripts:
                os.chdir(script.parent)
                runpy.run_path(str(script))
            """
        );
}
