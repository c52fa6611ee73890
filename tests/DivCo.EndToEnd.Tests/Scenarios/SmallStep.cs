namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A small loop in Python, with two optimizers, dropout, batch norm, and operators that need replacements on GPUs.</summary>
internal static class SmallStep
{
    private const string Code = """
        import divco, torch
        from torch import nn
        from torch.nn import functional as F

        class Gan:
            def __init__(self, scratch_mib=0, bf16=False):
                self.scratch_mib = scratch_mib
                self.bf16 = bf16
                self.G = nn.Sequential(nn.Conv2d(1, 4, 3, padding=1), nn.BatchNorm2d(4), nn.Dropout(0.2), nn.Conv2d(4, 1, 1))
                self.D = nn.Sequential(nn.Conv2d(1, 4, 4, 4), nn.AdaptiveAvgPool2d(3), nn.Flatten(), nn.Linear(36, 1))
                self.optimizer_g = torch.optim.Adam(self.G.parameters(), fused=True)
                self.optimizer_d = torch.optim.Adam(self.D.parameters(), fused=True)

            def create(self, images):
                return F.interpolate(self.G(images[..., ::2, ::2]).float(), scale_factor=2, mode="bicubic")

            def train_step(self, batch, step):
                real = batch["image"]
                autocast = torch.autocast(real.device.type, torch.bfloat16, enabled=self.bf16)
                with autocast:
                    d = (F.softplus(self.D(self.create(real).detach())) + F.softplus(-self.D(real))).mean()
                self.optimizer_d.zero_grad()
                d.backward()
                self.optimizer_d.step()

                torch.empty(self.scratch_mib << 18, device=real.device)
                with autocast:
                    g = F.softplus(-self.D(self.create(real))).mean()
                self.optimizer_g.zero_grad()
                g.backward()
                self.optimizer_g.step()
                return {"g": g, "d": d}

        def create_data():
            return [{"image": image} for image in torch.rand(240, 1, 32, 32)]

        def main(scratch_mib=0, bf16=False):
            return divco.Loop(Gan(scratch_mib, bf16).train_step, create_data())
        """;

    /// <summary>Writes the loop's file into a scenario's folder, and chooses the Python that runs it.</summary>
    public static void Install(Scenario scenario, string python)
    {
        scenario.Write("train.py", Code);
        scenario.Environment["DIVCO_PYTHON"] = python;
    }

    /// <summary>Like <see cref="Install"/>, on null GPUs that take their faults from the scenario's folder. Skips the test without PyTorch for CUDA.</summary>
    public static void InstallOnGpus(Scenario scenario, int gpus)
    {
        Assert.SkipWhen(NullGpus.Python is null, "needs PyTorch for CUDA; see tests/null-gpu/README.md");
        scenario.UseNullGpus(gpus);
        scenario.Environment["NULLGPU_FAULTS"] = scenario.Folder;
        Install(scenario, NullGpus.Python);
    }

    /// <param name="more">Another line for the section trial.</param>
    public static string CreateSweep(int steps, int workers = 1, int trials = 1, int shards = 1, string more = "") =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              goal: recent_loss
              resources: {workers: {{workers}}}
              limits: {max_trials: {{trials}}, max_concurrent: 8, max_failed: 0}
              parameters: {seed: {values: [{{string.Join(", ", Enumerable.Range(1, trials))}}]} }
              trial:
                module: train.py:main
                batch_size: 6
                shards: {data: {{shards}} }
                steps: {{steps}}
                report_every: 2
                checkpoint: {every: {{steps}}}
                {{more}}
            """;
}
