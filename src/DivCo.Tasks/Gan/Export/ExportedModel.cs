using System.Text.Json.Nodes;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Pictures;

namespace DivCo.Tasks.Gan;

/// <summary>The content of an export's <c>model.json</c>: the facts that a program needs to use the model.</summary>
/// <param name="Step">Number of steps for which the model was trained.</param>
/// <param name="ImageSize">Height and width of the images in the training.</param>
/// <param name="InputChannels">Channels of the input image. Null if conditions are classes.</param>
/// <param name="Classes">Number of classes. Null if conditions are images.</param>
internal sealed record ExportedModel(
    string Task,
    int Step,
    string Norm,
    IReadOnlyList<int> ImageSize,
    int Channels,
    int? InputChannels,
    int LatentDim,
    int? Classes,
    IReadOnlyList<string>? ClassNames
)
{
    public const string File = "model.json";

    /// <summary>The values that stand for the levels 0 and 255, in inputs and in results.</summary>
    public IReadOnlyList<int> Range { get; } = [-1, 1];

    /// <summary>The grey level or the colour that each channel of a result stands for. Null unless results are label maps.</summary>
    public IReadOnlyList<string>? Labels { get; private init; }

    /// <summary>Null if conditions are classes.</summary>
    public InputPreparation? Input { get; private init; }

    /// <summary>Null unless the generator is the user's own.</summary>
    public ExportedClass? Generator { get; private init; }

    public static ExportedModel Create(TrainingConfig config, int step, int? classes, IReadOnlyList<string>? classNames)
    {
        var model = config.Model;
        var hasInputs = config.Task != TaskKinds.ClassConditional;
        return new(
            config.Task,
            step,
            model.Generator is null ? model.Norm.ToString().ToLowerInvariant() : "own",
            [model.ImageSize.Height, model.ImageSize.Width],
            model.Channels,
            hasInputs ? model.InputChannels : null,
            model.LatentDim,
            classes,
            classNames
        )
        {
            Labels = InputImages.GetFormat(config, ofInputs: false).Labels,
            Input = hasInputs ? InputPreparation.For(config) : null,
            Generator = model.Generator is { } name
                ? new(name, model.Assembly, ListArguments(config), model.DrawMode.ToString().ToLowerInvariant())
                : null,
        };
    }

    private static JsonObject ListArguments(TrainingConfig config) =>
        new(
            config
                .Spec.Arguments.OrderBy(one => one.Key, StringComparer.Ordinal)
                .Select(one => KeyValuePair.Create(one.Key, ArgumentValue.ToJson(one.Value)))
        );
}

/// <summary>The class of a user's own generator.</summary>
/// <param name="Arguments">The trial's arguments for the constructors of its networks.</param>
/// <param name="DrawMode">eval: call <c>eval()</c> before drawing. train: don't, and draw each image in a call of its own.</param>
internal sealed record ExportedClass(string Class, string? Assembly, JsonObject Arguments, string DrawMode);

/// <summary>The steps by which <c>divco generate</c> turns a file into the generator's input.</summary>
/// <param name="Crop">center: take the largest middle part with the proportions of the size. none: take the whole image.</param>
/// <param name="Size">Height and width after resizing. Null if an input keeps its size, because the model was trained on patches.</param>
/// <param name="Resize">bicubic, as in Pillow, or nearest. Null without a size.</param>
/// <param name="Padding">The sides to which an input that keeps its size is mirrored. Null with a size.</param>
/// <param name="Labels">The grey level or the colour that each channel stands for. Null unless inputs are label maps.</param>
internal sealed record InputPreparation(
    string Crop,
    IReadOnlyList<int>? Size,
    string? Resize,
    InputPadding? Padding,
    IReadOnlyList<string>? Labels
)
{
    public const string Center = "center";

    public static InputPreparation For(TrainingConfig config)
    {
        var form = InputImages.GetForm(InputImages.GetFormat(config, ofInputs: true), config, isScaled: true);
        var labels = form.Formats[0].Labels;
        if (form.Size is not { } size)
        {
            var (least, multiple) = TaskCatalog.FindInputSides(config);
            return new("none", Size: null, Resize: null, new(least, multiple), labels);
        }

        var resize = labels is null ? "bicubic" : "nearest";
        return new(form.Crop ? Center : "none", [size.Height, size.Width], resize, Padding: null, labels);
    }
}

/// <summary>The least height and width of an input, and the number that must divide both.</summary>
internal sealed record InputPadding(int Least, int Multiple);
