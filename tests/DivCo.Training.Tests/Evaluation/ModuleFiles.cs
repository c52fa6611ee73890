using System.Runtime.CompilerServices;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Training.Tests.Evaluation;

/// <summary>Metrics and networks for children. The methods that write them skip the test without PyTorch.</summary>
internal static class ModuleFiles
{
    public static ChildHost Host { get; } = new(HardwareClass: "");

    [ModuleInitializer]
    public static void ChoosePython() =>
        Environment.SetEnvironmentVariable(ChildEnvironment.PythonVariable, TestPython.Program);

    /// <summary>Writes the weights of a classifier that isn't trained.</summary>
    public static ModuleFile SaveClassifier(TemporaryFolder folder)
    {
        TestPython.Require("torch");
        TestPython.Run(
            folder,
            """
            import torch
            from divco import features
            torch.manual_seed(1)
            features.save(features.Classifier(), "classifier.safetensors")
            """
        );
        return ModuleFile.Parse("classifier.safetensors", name => folder.File(name));
    }

    /// <summary>Packs each class of a source file, and returns the bundles by the classes' names.</summary>
    public static Dictionary<string, ModuleFile> Pack(TemporaryFolder folder, string source)
    {
        TestPython.Require("torch");
        File.WriteAllText(folder.File("mine.py"), $"import os, torch\nfrom torch import nn\n{source}");
        TestPython.Run(
            folder,
            """
            import os, pathlib, mine
            from divco._bundle.packing import Request, pack
            os.environ["DIVCO_TRUSTED_CODE"] = "."
            names = [name for name, value in vars(mine).items() if isinstance(value, type)]
            values = [pack(Request(f"{mine.__file__}:{name}", is_step=False)).value for name in names]
            pathlib.Path("values").write_text("\n".join(values))
            """
        );
        return File.ReadLines(folder.File("values"))
            .Select(value => ModuleFile.Parse(value, _ => folder.File($"{UploadName.Split(value).Sha256}.zip")))
            .ToDictionary(module => module.Name.Split(':')[1]);
    }

    /// <summary>Opens the weights in a file, for square images.</summary>
    public static IFeatureNet OpenNetwork(string path, int channels, int side) =>
        new ChildFeatures(
            FeatureUse.Perceptual,
            ModuleFile.Parse(path, _ => path),
            new(channels, side, ArePhotos: true),
            Host
        );
}
