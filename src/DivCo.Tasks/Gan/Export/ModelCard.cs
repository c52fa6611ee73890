using DivCo.Formats;

namespace DivCo.Tasks.Gan;

/// <summary>Writes the README.md of an export: metadata for model hubs, and example code that runs as is.</summary>
internal static class ModelCard
{
    public const string File = "README.md";

    public static string Create(ExportedModel model) =>
        $"""
            ---
            library_name: {(model.Generator is null ? "pytorch" : "torchsharp")}
            pipeline_tag: {(model.Classes is null ? "image-to-image" : "other")}
            tags: [gan, image-generation, divco{(model.Classes is null ? "" : ", class-conditional")}]
            ---

            # {Title(model)}

            Trained for {CountText.Format(
                model.Step,
                "step"
            )} with DivCo.Cluster (task `{model.Task}`). Generates images {model.ImageSize[0]} high and {model.ImageSize[1]} wide, with {CountText.Format(
                model.Channels,
                "channel"
            )} and values in [-1, 1].
            {Latents(model)}{Classes(model)}{Results(model)}{Inputs(model)}

            {(model.Generator is { } own ? UseTorchSharp(model, own) : UsePyTorch(model))}
            """;

    private static string UseTorchSharp(ExportedModel model, ExportedClass own)
    {
        var name = MarkdownText.Escape(own.Class);
        var (rows, mode) =
            own.DrawMode == "train"
                ? (1, "generator.train(); // divco has measured it in training mode, with one image in each call")
                : (4, "generator.eval();");
        var conditions = model.Classes is null
            ? $"torch.zeros({rows}, {model.InputChannels}, {model.ImageSize[0]}, {model.ImageSize[1]}); // your inputs"
            : $"torch.arange({rows}L) % {model.Classes}; // one label for each image";
        return $"""
            ## TorchSharp

            Create your class {name} as in the training. `model.json` has the sizes, and the `arguments` of the trial. Then:

            ```csharp
            generator.load("generator.dat");
            {mode}
            using var _ = torch.no_grad();
            var conditions = {conditions}
            var images = generator.call(torch.randn({rows}, {model.LatentDim}), conditions);
            ```

            """;
    }

    private static string Results(ExportedModel model) =>
        model.Labels is { } labels
            ? $"\n\nResults are label maps: each pixel gets the label whose channel is largest, of {Format(labels)}."
            : "";

    private static string Inputs(ExportedModel model)
    {
        if (model.Input is not { } input)
        {
            return "";
        }

        List<string> steps = [Decode(model, input)];
        if (input.Size is [var height, var width])
        {
            var part =
                input.Crop == InputPreparation.Center
                    ? $"Crop the largest middle part with the proportions {width} : {height}, and resize it"
                    : "Resize the whole image, even if that distorts it,";
            var method = input.Labels is null ? "as Pillow's `BICUBIC` does" : "with each pixel from the nearest one";
            steps.Add($"{part} to a width of {width} and a height of {height}, {method}.");
        }

        if (input.Padding is var (least, multiple))
        {
            steps.Add(
                $"Keep its scale. Mirror it at its right and lower edges until each side is at least {least} and a multiple of {multiple}, and cut that off the result."
            );
        }

        steps.Add(
            input.Labels is { } labels
                ? $"Give each of the labels {Format(labels)} a channel, which is 1 where the label is, and -1 elsewhere."
                : "Convert each level to `level / 127.5 - 1`, with the channels first."
        );
        var list = string.Join('\n', steps.Select((step, index) => $"{index + 1}. {step}"));
        return $"\n\n## Inputs\n\nPrepare each input as `divco generate` does, or the results will be poor. `model.json` has the same under `input`.\n\n{list}";
    }

    private static string Decode(ExportedModel model, InputPreparation input) =>
        (input.Labels, model.InputChannels) switch
        {
            (null, 1) =>
                "Turn the image upright, blend transparent pixels with white, and make it grey: `0.299 R + 0.587 G + 0.114 B`.",
            (null, 3) =>
                "Turn the image upright, blend transparent pixels with white, and take its channels R, G and B.",
            _ => "Turn the image upright, and take its values as the file stores them.",
        };

    private static string Format(IEnumerable<string> labels) => string.Join(", ", labels.Select(MarkdownText.Escape));

    private static string UsePyTorch(ExportedModel model) =>
        $"""
            ## PyTorch

            `generator.py` needs only PyTorch and safetensors (`pip install 'safetensors[torch]'`):

            ```python
            import torch, generator

            model = generator.load(".")
            {PyTorch(model)}
            ```

            ## ONNX

            `python -m divco.onnx .` writes `{Onnx(
                model
            )}`, with DivCo.Cluster's Python package. That file runs without PyTorch:

            ```python
            import numpy, onnxruntime

            session = onnxruntime.InferenceSession("{Onnx(model)}")
            {OnnxRuntime(model)}
            ```

            Each `*.safetensors` file holds the `state_dict` of one network, in float32. `model.json` has all sizes.

            """;

    private static string Latents(ExportedModel model) =>
        model.LatentDim > 0
            ? "Draw latents from N(0, 1): different latents give different images for the same condition."
            : "The model has no latents, so it always generates the same image for a condition.";

    private static string Title(ExportedModel model) =>
        model.Task switch
        {
            "paired" => "Image-to-image generator",
            "unpaired" => "Unpaired image translation",
            _ => "Class-conditional image generator",
        };

    private static string Onnx(ExportedModel model) => model.Task == "unpaired" ? "a_to_b.onnx" : "generator.onnx";

    private static string Classes(ExportedModel model) =>
        model.ClassNames is { Count: > 0 } names
            ? $"\n\nClasses, numbered from 0: {string.Join(", ", names.Select(MarkdownText.Escape))}."
            : "";

    private static string PyTorch(ExportedModel model) =>
        model.Classes is not null
            ? $"""
                labels = torch.arange(4) % {model.Classes}    # one for each image
                with torch.no_grad():
                    images = model(torch.randn(4, {model.LatentDim}), labels)
                """
            : $"""
                inputs = torch.zeros(4, {model.InputChannels}, {model.ImageSize[0]}, {model.ImageSize[1]})    # your images, in [-1, 1]
                with torch.no_grad():
                    images = model(inputs, {(model.LatentDim > 0 ? "torch.randn" : "torch.empty")}(4, {model.LatentDim}){(
                    model.Task == "unpaired" ? ", to=\"b\"" : ""
                )})
                """;

    private static string OnnxRuntime(ExportedModel model)
    {
        var latents =
            model.LatentDim > 0 ? $"\"latents\": numpy.random.randn(4, {model.LatentDim}).astype(\"float32\"), " : "";
        return model.Classes is not null
            ? $$"""images = session.run(None, {{{latents}}"labels": numpy.arange(4) % {{model.Classes}}})[0]"""
            : $$"""images = session.run(None, {{{latents}}"image": numpy.zeros((4, {{model.InputChannels}}, {{model.ImageSize[0]}}, {{model.ImageSize[1]}}), "float32")})[0]""";
    }
}
